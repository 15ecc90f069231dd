package import AMQP
internal import Glibc
internal import SystemSupport

/// Takes a snapshot from the broker at a fixed interval until a signal stops it, as `status --watch` does.
///
/// The monitor reconnects with back-off, so that it keeps running through incidents that break connections.
package struct PeriodicMonitor<Snapshot>: ~Copyable {
  /// The longest delay before a reconnect, which is short because a user is waiting at the terminal.
  private static var maxReconnectDelay: Duration { .seconds(5) }

  /// The time from one snapshot to the next.
  private let interval: Duration
  private let read: (inout Connection) throws(AMQPError) -> Snapshot
  private let report: (MonitorEvent<Snapshot>) -> Void
  private var connector: ReconnectingConnection
  private var hasSnapshots: Bool = false
  private let startTime: Instant = .now
  /// When to take the next snapshot or, without a connection, when to connect.
  private var nextSnapshotTime: Instant = .now

  /// Creates a monitor that calls `read` for each snapshot, and `report` for each event.
  ///
  /// `read` may replace the connection with a new connection.
  package init(
    every interval: Duration, on brokers: BrokerList, options: Connection.Options,
    read: @escaping (inout Connection) throws(AMQPError) -> Snapshot,
    report: @escaping (MonitorEvent<Snapshot>) -> Void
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

  /// Takes snapshots until a stop signal arrives.
  ///
  /// - Throws: The error of the first snapshot, unless that error is transient.
  package mutating func run(signals: borrowing Signals) throws(AMQPError) {
    report(.started)
    while true {
      try runTurn()
      connector.wait(for: [signals.descriptor], until: nextSnapshotTime)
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
      if nextSnapshotTime.hasPassed { try connector.connect() }
      while try connector.nextEvent() != nil {}
      if nextSnapshotTime.hasPassed, connector.isOpen { try readAndReport() }
    } catch  where error.kind == .interrupted {
      // `run(signals:)` handles the signal that has caused the interruption.
    } catch {
      // After the first snapshot, every error is reported and retried, even a missing permission.
      guard error.isTransient || hasSnapshots else { throw error }
      let delay = min(connector.handleDisconnect(error) ?? .zero, Self.maxReconnectDelay)
      nextSnapshotTime = .after(delay)
      report(.connectionLost(error, retryDelay: delay))
    }
  }

  private mutating func readAndReport() throws(AMQPError) {
    guard var connection = connector.connection else { return }
    let brokerAddress = connection.address
    let snapshot = try read(&connection)
    connector.connection = connection
    hasSnapshots = true
    connector.recordSuccess()
    nextSnapshotTime = nextSnapshotTime + interval
    // After a stall the monitor does not catch up, because rates are computed from snapshots a whole interval apart.
    if nextSnapshotTime.hasPassed { nextSnapshotTime = .after(interval) }
    report(.snapshot(snapshot, time: Instant.now - startTime, brokerAddress))
  }
}

/// What a `PeriodicMonitor` reports.
package enum MonitorEvent<Snapshot> {
  /// The monitor has started, or continues after the process was suspended.
  case started
  /// A snapshot, with the time since the monitor was created and the address of the broker.
  case snapshot(Snapshot, time: Duration, Address)
  /// The connection was lost or a reconnect has failed, and the next attempt follows after `retryDelay`.
  case connectionLost(AMQPError, retryDelay: Duration)
  /// The terminal was resized.
  case resized
  /// The process is about to suspend itself because of SIGTSTP.
  case suspended
}
