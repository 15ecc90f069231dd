package import AMQP
internal import Glibc
internal import SystemSupport

/// Pauses the workers of one or more queues until a command has ended, or a signal comes.
///
/// A pause is a lease: the request is repeated each second, and a worker that hears nothing for some seconds goes on. So
/// nothing has to be cleaned up, however this process ends.
package struct FleetPause: ~Copyable {
  package enum Event {
    /// This number of tasks still run.
    case waiting(running: Int, workers: Int)
    /// No task runs any more; the command starts.
    case paused(workers: Int)
    /// The connection is lost; the next attempt is made after `retry`.
    case lost(AMQPError, retry: Duration)
    /// Workers that start or connect again during the pause may run tasks, for this reason.
    case open(AMQPError)
    /// The workers could not be told that the pause is over: they go on after some seconds.
    case left(AMQPError)
  }

  package enum ExitReason: Equatable {
    /// The command has ended with this status.
    case ended(Int32)
    case stopped(signal: Int32)
    /// This number of consumers of this queue do not answer, and take tasks.
    case strangers(Int, queue: String)
    /// This number of tasks still run after the time limit.
    case late(running: Int)
  }

  /// What to run, and for whom.
  package struct Options {
    package var queues: [String] = []
    /// This process, for the workers' messages.
    package var process = ""
    /// Without it, the pause lasts until a signal.
    package var command: [[UInt8]] = []
    package var environment: [[UInt8]] = []
    /// Whether consumers that do not answer are ignored.
    package var ignoresStrangers = false
    /// How long running tasks may take.
    package var timeout: Duration?
    package init() {}
  }

  /// Between two requests: while tasks run, and afterwards.
  private static let (shortInterval, interval) = (Duration.milliseconds(300), Duration.seconds(1))
  /// A lost connection is tried again before the workers go on.
  private static let longestDelay = Duration.seconds(3)

  private let options: Options
  private let report: (Event) -> Void
  private var connector: ReconnectingConnection
  private var queues: [PausedQueue]
  private let start = Instant.now
  /// When the next request is sent; without a connection, when the next attempt to connect is made.
  private var next = Instant.now
  /// Whether to send a request when the answers about the queues are there.
  private var isDue = false
  private var command: ForegroundCommand?
  private var isPaused = false
  private var lastRunning: Int?

  package init(
    _ options: Options, on brokers: BrokerList, _ connection: Connection.Options,
    report: @escaping (Event) -> Void
  ) {
    (self.options, self.report) = (options, report)
    connector = ReconnectingConnection(brokers: brokers, options: connection, retryTimeout: nil)
    queues = options.queues.map(PausedQueue.init)
  }

  /// Starts to catch the signals that `run(signals:)` handles.
  package func catchSignals() throws(SignalSetupError) -> Signals {
    try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP, SIGQUIT], interruptRequestsAfter: 2)
  }

  /// - Throws: why the first connection failed or the workers cannot be asked.
  package mutating func run(signals: borrowing Signals) throws(AMQPError) -> ExitReason {
    defer { resume() }
    var hasStopped = false
    while true {
      do throws(AMQPError) {
        if let reason = try turn() { return reason }
      } catch  where error.kind == .interrupted {
        // By the signal that is handled next.
      } catch {
        // A command that runs is not left alone, whatever happens to the broker or the queue.
        guard isPaused || queues.contains(where: \.wasAsked) && error.isTransient else { throw error }
        for index in queues.indices { queues[index].fleet.wasCut = true }
        let delay = min(connector.handleDisconnect(error) ?? .zero, Self.longestDelay)
        next = .after(delay)
        report(.lost(error, retry: delay))
      }
      connector.wait(for: [signals.descriptor, signals.childDescriptor], until: next)
      signals.clearChildEvents()
      if let status = command?.reapIfExited() { return .ended(status) }
      for signal in signals.readSignals() {
        guard let command else { return .stopped(signal: signal) }
        if hasStopped {
          command.kill()
        } else if command.forwardSignal(signal) {
          hasStopped = true
        } else {
          // Ctrl-C may only cancel a query in psql, and the next one, too.
          Signals.interruptRequests(afterSignalCount: 2)
        }
      }
    }
  }

  // MARK: Requests

  private mutating func turn() throws(AMQPError) -> ExitReason? {
    if next.hasPassed { try connector.connect() }
    while let event = try connector.nextEvent() { try take(event) }
    guard connector.isOpen, let connection = connector.connection else { return nil }
    if next.hasPassed {
      next = .after(isPaused ? Self.interval : Self.shortInterval)
      connector.recordSuccess()
      if connection.blockedReason == nil {
        for index in queues.indices { try queues[index].requestStatus(on: connection) }
        isDue = true
      }
    }
    // A broker that blocks us answers no more questions.
    guard connection.blockedReason != nil || queues.allSatisfy(\.isSeen) else { return nil }
    if !isPaused, let reason = check(on: connection) { return reason }
    if connection.blockedReason != nil {
      // The answers come over the connection that has asked.
      let end = queues[0].fleet.asked.last + queues[0].fleet.answerTime(on: connection)
      if end.hasPassed { connector.dropConnection() }
      next = min(next, end)
    } else if isDue {
      var keys: [String] = []
      for index in queues.indices { keys += queues[index].keysOfRequest() }
      try Fleet.send(FleetRequest(.pause, options.process), to: keys, on: connection)
      isDue = false
    }
    return nil
  }

  private mutating func take(_ event: AMQP.Event) throws(AMQPError) {
    for index in queues.indices {
      let error = try queues[index].take(event, isOnly: queues.count == 1, on: connector.connection)
      if let error { report(.open(error)) }
    }
  }

  /// Starts the command when no task runs any more, and none can start.
  ///
  /// - Returns: why it never can.
  private mutating func check(on connection: Connection) -> ExitReason? {
    var isReady = true
    for index in queues.indices {
      switch queues[index].check(on: connection, ignoresStrangers: options.ignoresStrangers) {
      case .ready: break
      case .busy: isReady = false
      case .strangers(let count): return .strangers(count, queue: queues[index].fleet.queue)
      }
    }
    let running = queues.reduce(0) { $0 + $1.fleet.running }
    let workers = Set(queues.flatMap(\.fleet.answers).map(\.process)).count
    if isReady {
      isPaused = true
      report(.paused(workers: workers))
      return begin()
    }
    if running > 0, running != lastRunning { report(.waiting(running: running, workers: workers)) }
    lastRunning = running
    // Until then, nobody has said that a task runs.
    guard running > 0 || queues.allSatisfy(\.isLate),
      options.timeout.map({ (start + $0).hasPassed }) == true
    else { return nil }
    let other = options.ignoresStrangers || running > 0 ? nil : queues.first { $0.fleet.strangers > 0 }
    return other.map { .strangers($0.fleet.strangers, queue: $0.fleet.queue) } ?? .late(running: running)
  }

  private mutating func begin() -> ExitReason? {
    guard !options.command.isEmpty else { return nil }
    do throws(SystemError) {
      command = try ForegroundCommand(options.command, environment: options.environment)
      return nil
    } catch { return .ended(error.code == ENOENT ? 127 : 126) }
  }

  /// Lets the workers go on; without a connection, they do so by themselves.
  private mutating func resume() {
    guard queues.contains(where: \.wasAsked) else { return }
    do throws(AMQPError) {
      if !connector.isOpen || connector.connection?.blockedReason != nil {
        connector.dropConnection()
      }
      let connection = try connector.open()
      for queue in queues { try queue.letGo(on: connection) }
      let keys = queues.map { FleetRequest.routingKey(of: $0.fleet.queue) }
      try Fleet.send(FleetRequest(.resume, options.process), to: keys, on: connection)
      connection.close(within: Self.interval)
    } catch { report(.left(error)) }
  }
}
