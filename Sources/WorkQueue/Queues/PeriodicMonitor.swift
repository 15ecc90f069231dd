package import AMQP
internal import Glibc
internal import SystemSupport

/// Looks at something periodically, until a signal stops it.
///
/// It reconnects with back-off, so that it also shows incidents that break connections.
package struct PeriodicMonitor<Reading>: ~Copyable {
  private static var maxReconnectDelay: Duration { .seconds(5) }

  /// From one look to the next.
  private let interval: Duration
  private let read: (inout Connection) throws(AMQPError) -> Reading
  private let report: (MonitorEvent<Reading>) -> Void
  private var connector: ReconnectingConnection
  private var hasReadings = false
  private let startTime = Instant.now
  private var nextReadingTime = Instant.now

  /// `report` is called for each event, when it happens.
  package init(
    every interval: Duration, on brokers: BrokerList, options: Connection.Options,
    read: @escaping (inout Connection) throws(AMQPError) -> Reading,
    report: @escaping (MonitorEvent<Reading>) -> Void
  ) {
    (self.interval, self.read, self.report) = (interval, read, report)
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

  /// Watches until a signal asks it to stop.
  ///
  /// - Throws: why the first look failed.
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
      return  // by the signal that is handled next
    } catch {
      // Later, a missing permission is an incident like others.
      guard error.isTransient || hasReadings else { throw error }
      // A user waits at the terminal.
      let delay = min(connector.handleDisconnect(error) ?? .zero, Self.maxReconnectDelay)
      nextReadingTime = .after(delay)
      report(.connectionLost(error, retryDelay: delay))
    }
  }

  private mutating func readAndReport() throws(AMQPError) {
    guard var connection = connector.connection else { return }
    let address = connection.address
    let reading = try read(&connection)
    connector.connection = connection
    hasReadings = true
    connector.recordSuccess()
    nextReadingTime = nextReadingTime + interval
    // After a stall, rates need the whole interval again.
    if nextReadingTime.hasPassed { nextReadingTime = .after(interval) }
    report(.reading(reading, time: Instant.now - startTime, address))
  }
}

/// Events of a watch.
package enum MonitorEvent<Reading> {
  /// The watch starts, or continues after it was suspended.
  case started
  /// What was seen, and the time since the start.
  case reading(Reading, time: Duration, Address)
  /// The connection is lost, or reconnecting failed; the next attempt is in `retry`.
  case connectionLost(AMQPError, retryDelay: Duration)
  /// The terminal was resized.
  case resized
  /// The process is about to be suspended by the terminal.
  case suspended
}
