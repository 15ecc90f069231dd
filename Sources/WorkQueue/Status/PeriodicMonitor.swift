package import AMQP
internal import Glibc
internal import SystemSupport

/// Takes a reading from the broker at a fixed interval until a signal stops it, as `status --watch` does.
///
/// The monitor reconnects with back-off, so that it keeps running through incidents that break connections.
package struct PeriodicMonitor<Reading>: ~Copyable {
  /// The longest delay before a reconnect, which is short because a user is waiting at the terminal.
  private static var maxReconnectDelay: Duration { .seconds(5) }

  /// The time from one reading to the next.
  private let interval: Duration
  private let read: (inout Connection) throws(AMQPError) -> Reading
  private let report: (MonitorEvent<Reading>) -> Void
  private var connector: ReconnectingConnection
  private var hasReadings: Bool = false
  private let startTime: Instant = .now
  /// When to take the next reading or, without a connection, when to connect.
  private var nextReadingTime: Instant = .now

  /// Creates a monitor that calls `read` for each reading, and `report` for each event.
  ///
  /// `read` may replace the connection with a new connection.
  package init(
    every interval: Duration, on brokers: BrokerList, options: Connection.Options,
    read: @escaping (inout Connection) throws(AMQPError) -> Reading,
    report: @escaping (MonitorEvent<Reading>) -> Void
  ) {
    self.interval = interval
    self.read = read
    self.report = report
    connector = ReconnectingConnection(brokers: brokers, options: options, retryTimeout: nil)
  }

  /// Opens the first connection.
  ///
  /// Call this before `catchSignals()`, so that signals have their default effect while the broker does not respond.
  package mutating func connect() throws(AMQPError) {
    _ = try connector.open()
  }

  /// Starts to catch the signals that `run(signals:)` handles.
  package func catchSignals() throws(SignalSetupError) -> Signals {
    try Signals(
      stopSignals: [SIGINT, SIGTERM, SIGHUP], otherSignals: [SIGTSTP, SIGWINCH], interruptRequestsAfter: 1)
  }

  /// Takes readings until a stop signal arrives.
  ///
  /// - Throws: The error of the first reading, unless that error is transient.
  package mutating func run(signals: borrowing Signals) throws(AMQPError) {
    report(.started)
    while true {
      try runTurn()
      connector.wait(for: [signals.descriptor], until: nextReadingTime)
      for signal in signals.readSignals() {
        switch signal {
        case SIGWINCH: report(.resized)
        case SIGTSTP:
          report(.suspended)
          raise(SIGSTOP)
          report(.started)
        default:
          connector.connection?.close()
          return
        }
      }
    }
  }

  private mutating func runTurn() throws(AMQPError) {
    do throws(AMQPError) {
      if nextReadingTime.hasPassed { try connector.connect() }
      while try connector.nextEvent() != nil {}
      if nextReadingTime.hasPassed, connector.isOpen { try readAndReport() }
    } catch  where error.kind == .interrupted {
      // `run(signals:)` handles the signal that has caused the interruption.
      return
    } catch {
      // After the first reading, every error is reported and retried, even a missing permission.
      guard error.isTransient || hasReadings else { throw error }
      let backoffDelay = connector.handleDisconnect(error) ?? .zero
      let delay = min(backoffDelay, Self.maxReconnectDelay)
      nextReadingTime = .after(delay)
      report(.connectionLost(error, retryDelay: delay))
    }
  }

  private mutating func readAndReport() throws(AMQPError) {
    guard var connection = connector.connection else { return }
    let brokerAddress = connection.address
    let reading = try read(&connection)
    connector.connection = connection
    hasReadings = true
    connector.recordSuccess()
    nextReadingTime = nextReadingTime + interval
    // After a stall the monitor does not catch up, because rates are computed from readings a whole interval apart.
    if nextReadingTime.hasPassed { nextReadingTime = .after(interval) }
    report(.reading(reading, time: Instant.now - startTime, brokerAddress))
  }
}

/// What a `PeriodicMonitor` reports.
package enum MonitorEvent<Reading> {
  /// The monitor has started, or continues after the process was suspended.
  case started
  /// A reading, with the time since the monitor was created and the address of the broker.
  case reading(Reading, time: Duration, Address)
  /// The connection was lost or a reconnect has failed, and the next attempt follows after `retryDelay`.
  case connectionLost(AMQPError, retryDelay: Duration)
  /// The terminal was resized.
  case resized
  /// The process is about to suspend itself because of SIGTSTP.
  case suspended
}
