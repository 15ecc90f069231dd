package import AMQP
internal import Glibc
internal import SystemSupport

/// Pauses the workers of one or more queues until a command has ended, or a signal comes.
///
/// A pause is a lease: the request is repeated each second, and a worker that hears nothing for some seconds goes on. So
/// nothing has to be cleaned up, however this process ends.
package struct PauseController: ~Copyable {
  package enum Event {
    /// This number of tasks still run.
    case waitingForTasks(runningCount: Int, workerCount: Int)
    /// No task runs any more; the command starts.
    case paused(workerCount: Int)
    /// The connection is lost; the next attempt is made after `retry`.
    case connectionLost(AMQPError, retryDelay: Duration)
    /// Workers that start or connect again during the pause may run tasks, for this reason.
    case cannotPauseNewWorkers(AMQPError)
    /// The workers could not be told that the pause is over: they go on after some seconds.
    case resumeFailed(AMQPError)
  }

  package enum ExitReason: Equatable {
    /// The command has ended with this status.
    case commandExited(Int32)
    case stopped(signal: Int32)
    /// This number of consumers of this queue do not answer, and take tasks.
    case unresponsiveConsumers(Int, queue: String)
    /// This number of tasks still run after the time limit.
    case timedOut(runningCount: Int)
  }

  /// What to run, and for whom.
  package struct Options {
    package var queues: [String] = []
    /// This process, for the workers' messages.
    package var pauserID = ""
    /// Without it, the pause lasts until a signal.
    package var command: [[UInt8]] = []
    package var environment: [[UInt8]] = []
    /// Whether consumers that do not answer are ignored.
    package var ignoresUnresponsiveConsumers = false
    /// How long running tasks may take.
    package var timeout: Duration?
    package init() {}
  }

  /// Between two requests: while tasks run, and afterwards.
  private static let (requestIntervalWhileBusy, requestInterval) = (
    Duration.milliseconds(300), Duration.seconds(1)
  )
  /// A lost connection is tried again before the workers go on.
  private static let maxReconnectDelay = Duration.seconds(3)

  private let options: Options
  private let report: (Event) -> Void
  private var connector: ReconnectingConnection
  private var queues: [PausedQueue]
  private let startTime = Instant.now
  /// When the next request is sent; without a connection, when the next attempt to connect is made.
  private var nextRequestTime = Instant.now
  /// Whether to send a request when the answers about the queues are there.
  private var isRequestDue = false
  private var command: ForegroundCommand?
  private var isPaused = false
  private var lastRunningCount: Int?

  package init(
    _ options: Options, on brokers: BrokerList, connectionOptions connection: Connection.Options,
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
    defer { resumeWorkers() }
    var hasStopped = false
    while true {
      do throws(AMQPError) {
        if let reason = try runTurn() { return reason }
      } catch  where error.kind == .interrupted {
        // By the signal that is handled next.
      } catch {
        // A command that runs is not left alone, whatever happens to the broker or the queue.
        guard isPaused || queues.contains(where: \.hasRequestedPause) && error.isTransient else {
          throw error
        }
        for index in queues.indices { queues[index].workers.isDisconnected = true }
        let delay = min(connector.handleDisconnect(error) ?? .zero, Self.maxReconnectDelay)
        nextRequestTime = .after(delay)
        report(.connectionLost(error, retryDelay: delay))
      }
      connector.wait(for: [signals.descriptor, signals.childDescriptor], until: nextRequestTime)
      signals.clearChildEvents()
      if let status = command?.reapIfExited() { return .commandExited(status) }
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

  private mutating func runTurn() throws(AMQPError) -> ExitReason? {
    if nextRequestTime.hasPassed { try connector.connect() }
    while let event = try connector.nextEvent() { try handle(event) }
    guard connector.isOpen, let connection = connector.connection else { return nil }
    if nextRequestTime.hasPassed {
      nextRequestTime = .after(isPaused ? Self.requestInterval : Self.requestIntervalWhileBusy)
      connector.recordSuccess()
      if connection.blockedReason == nil {
        for index in queues.indices { try queues[index].requestStatus(on: connection) }
        isRequestDue = true
      }
    }
    // A broker that blocks us answers no more questions.
    guard connection.blockedReason != nil || queues.allSatisfy(\.hasCurrentStatus) else { return nil }
    if !isPaused, let reason = startCommandIfReady(on: connection) { return reason }
    if connection.blockedReason != nil {
      // The answers come over the connection that has asked.
      let end = queues[0].workers.requestTimes.last + queues[0].workers.replyTimeout(on: connection)
      if end.hasPassed { connector.dropConnection() }
      nextRequestTime = min(nextRequestTime, end)
    } else if isRequestDue {
      var keys: [String] = []
      for index in queues.indices { keys += queues[index].prepareRequestRoutingKeys() }
      try QueueWorkers.send(
        ControlRequest(.pause, argument: options.pauserID), routingKeys: keys, on: connection)
      isRequestDue = false
    }
    return nil
  }

  private mutating func handle(_ event: AMQP.Event) throws(AMQPError) {
    for index in queues.indices {
      let error = try queues[index].handle(event, isOnlyQueue: queues.count == 1, on: connector.connection)
      if let error { report(.cannotPauseNewWorkers(error)) }
    }
  }

  /// Starts the command when no task runs any more, and none can start.
  ///
  /// - Returns: why it never can.
  private mutating func startCommandIfReady(on connection: Connection) -> ExitReason? {
    var isReady = true
    for index in queues.indices {
      switch queues[index].updateReadiness(
        on: connection, ignoringUnresponsiveConsumers: options.ignoresUnresponsiveConsumers)
      {
      case .ready: break
      case .busy: isReady = false
      case .unresponsiveConsumers(let count):
        return .unresponsiveConsumers(count, queue: queues[index].workers.queue)
      }
    }
    let running = queues.reduce(0) { $0 + $1.workers.runningCount }
    let workers = Set(queues.flatMap(\.workers.replies).map(\.workerID)).count
    if isReady {
      isPaused = true
      report(.paused(workerCount: workers))
      return startCommand()
    }
    if running > 0, running != lastRunningCount {
      report(.waitingForTasks(runningCount: running, workerCount: workers))
    }
    lastRunningCount = running
    // Until then, nobody has said that a task runs.
    guard running > 0 || queues.allSatisfy(\.hasFirstReplyTimeoutPassed),
      options.timeout.map({ (startTime + $0).hasPassed }) == true
    else { return nil }
    let other =
      options.ignoresUnresponsiveConsumers || running > 0
      ? nil : queues.first { $0.workers.unresponsiveConsumerCount > 0 }
    return other.map { .unresponsiveConsumers($0.workers.unresponsiveConsumerCount, queue: $0.workers.queue) }
      ?? .timedOut(runningCount: running)
  }

  private mutating func startCommand() -> ExitReason? {
    guard !options.command.isEmpty else { return nil }
    do throws(SystemError) {
      command = try ForegroundCommand(options.command, environment: options.environment)
      return nil
    } catch { return .commandExited(error.code == ENOENT ? 127 : 126) }
  }

  /// Lets the workers go on; without a connection, they do so by themselves.
  private mutating func resumeWorkers() {
    guard queues.contains(where: \.hasRequestedPause) else { return }
    do throws(AMQPError) {
      if !connector.isOpen || connector.connection?.blockedReason != nil {
        connector.dropConnection()
      }
      let connection = try connector.open()
      for queue in queues { try queue.removeMarker(on: connection) }
      let keys = queues.map { ControlRequest.routingKey(forQueue: $0.workers.queue) }
      try QueueWorkers.send(
        ControlRequest(.resume, argument: options.pauserID), routingKeys: keys, on: connection)
      connection.close(within: Self.requestInterval)
    } catch { report(.resumeFailed(error)) }
  }
}
