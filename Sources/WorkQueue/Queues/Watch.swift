package import AMQP
internal import Glibc
internal import SystemSupport

/// Looks at something periodically, until a signal stops it.
///
/// It reconnects with back-off, so that it also shows incidents that break connections.
package struct Watch<Reading>: ~Copyable {
  private static var longestPause: Duration { .seconds(5) }

  /// From one look to the next.
  private let interval: Duration
  private let look: (inout Connection) throws(AMQPError) -> Reading
  private let report: (WatchEvent<Reading>) -> Void
  private var connector: ReconnectingConnection
  private var hasReadings = false
  private let start = Instant.now
  private var next = Instant.now

  /// `report` is called for each event, when it happens.
  package init(
    every interval: Duration, on brokers: BrokerList, _ options: Connection.Options,
    look: @escaping (inout Connection) throws(AMQPError) -> Reading,
    report: @escaping (WatchEvent<Reading>) -> Void
  ) {
    (self.interval, self.look, self.report) = (interval, look, report)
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
      try turn()
      connector.wait(for: [signals.descriptor], until: next)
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

  private mutating func turn() throws(AMQPError) {
    do throws(AMQPError) {
      if next.hasPassed { try connector.connect() }
      while try connector.nextEvent() != nil {}
      if next.hasPassed, connector.isOpen { try takeReading() }
    } catch  where error.kind == .interrupted {
      return  // by the signal that is handled next
    } catch {
      // Later, a missing permission is an incident like others.
      guard error.isTransient || hasReadings else { throw error }
      // A user waits at the terminal.
      let delay = min(connector.handleDisconnect(error) ?? .zero, Self.longestPause)
      next = .after(delay)
      report(.lost(error, retry: delay))
    }
  }

  private mutating func takeReading() throws(AMQPError) {
    guard var connection = connector.connection else { return }
    let address = connection.address
    let reading = try look(&connection)
    connector.connection = connection
    hasReadings = true
    connector.recordSuccess()
    next = next + interval
    // After a stall, rates need the whole interval again.
    if next.hasPassed { next = .after(interval) }
    report(.reading(reading, time: Instant.now - start, address))
  }
}

/// Events of a watch.
package enum WatchEvent<Reading> {
  /// The watch starts, or continues after it was suspended.
  case started
  /// What was seen, and the time since the start.
  case reading(Reading, time: Duration, Address)
  /// The connection is lost, or reconnecting failed; the next attempt is in `retry`.
  case lost(AMQPError, retry: Duration)
  /// The terminal was resized.
  case resized
  /// The process is about to be suspended by the terminal.
  case suspended
}
