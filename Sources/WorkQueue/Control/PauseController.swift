package import AMQP
internal import Glibc
package import SystemSupport

/// Pauses the workers of one or more queues until a command has exited, or until a signal arrives.
///
/// A pause is a lease. The controller repeats its request every second, and a worker resumes if it has received no
/// request for `PauseMarkerQueue.timeToLive`. So nothing needs to be cleaned up, however this process ends.
package struct PauseController: ~Copyable {
  package enum Event {
    /// The controller waits for tasks that are still running.
    case waitingForTasks(runningCount: Int, workerCount: Int)
    /// No task is running any more, and the command is about to start; the workers still serve `continuingQueues`.
    ///
    /// `ignoredCount` consumers have not replied, and may be running tasks (`Options.ignoresUnresponsiveConsumers`).
    case paused(workerCount: Int, ignoredCount: Int, continuingQueues: [String])
    /// The connection was lost, and the next attempt to connect follows after `retryDelay`.
    case connectionLost(AMQPError, retryDelay: Duration)
    /// The broker has refused the marker queue, so workers that start or reconnect during the pause may run tasks.
    case cannotPauseNewWorkers(AMQPError)
    /// A queue does not respond, or its node is down, with the same consequence; this is reported only once.
    case markerUnavailable(AMQPError)
    /// The broker may have read no pause request for as long as a lease lasts, so tasks may have started.
    case mayHaveLapsed
    /// The resume request could not be published, so the workers resume only when their leases expire.
    case resumeFailed(AMQPError)
  }

  package enum ExitReason: Equatable {
    /// The command has exited with this status.
    case commandExited(Int32)
    /// The command could not be started, for which a shell would report this status.
    case commandNotStarted(SystemError, status: Int32)
    case stopped(signal: Int32)
    /// This number of consumers of a queue do not reply to pause requests, and keep taking tasks.
    case unresponsiveConsumers(Int, queue: String)
    /// This number of consumers have vanished without a reply, for which the broker may have refused them a connection.
    case workersMayBeUnheard(Int, AMQPError)
    /// Tasks were still running when `Options.timeout` had passed.
    case timedOut(runningCount: Int)
  }

  /// The queues to pause, and the command to run meanwhile.
  package struct Options: Equatable {
    package var queues: [String] = []
    /// The text that identifies this process to the workers, which also show it in their messages.
    package var pauserID: String = ""
    /// The arguments of the command; if there are none, the pause lasts until a signal arrives.
    package var command: [[UInt8]] = []
    package var environment: [[UInt8]] = []
    /// Whether the command starts although some consumers do not reply to pause requests.
    package var ignoresUnresponsiveConsumers: Bool = false
    /// How long to wait for running tasks.
    package var timeout: Duration?

    package init() {}
  }

  /// Whether the command may start.
  private enum Readiness {
    /// No task is running, and no task can start; `ignoredCount` consumers have not replied.
    case ready(ignoredCount: Int)
    /// A task may still run, or a reply may still come.
    case waiting
    /// The command will never start.
    case failed(ExitReason)
  }

  /// How long one request pauses a worker.
  package static let leaseDuration: Duration = PauseMarkerQueue.timeToLive
  /// How long workers can stay paused without a request, because a marker queue that has not yet expired renews a lease.
  package static let maxTimeToResume: Duration = PauseMarkerQueue.timeToLive + leaseDuration

  /// The most queues that every broker lets one process pause; each needs a routing key for its workers and its marker.
  package static let maxPortableQueueCount: Int = ControlRequest.maxPortableKeyCount / 2

  /// The time between two pause requests while the controller waits for running tasks.
  private static let requestIntervalWhileBusy: Duration = .milliseconds(300)
  /// The time between two pause requests after all tasks have finished.
  private static let requestInterval: Duration = .seconds(1)
  /// How long a repeated pause request waits for the status of the queues.
  private static let maxStatusWait: Duration = .seconds(3)
  /// The longest delay before a reconnect, which must happen before the workers' leases expire.
  private static let maxReconnectDelay: Duration = .seconds(3)
  /// The number of stop signals after which requests to the broker are interrupted.
  private static let signalsUntilInterrupt: Int = 2
  /// The exit status with which a shell reports a command that it cannot execute.
  private static let notExecutableStatus: Int32 = 126
  /// The exit status with which a shell reports a command that does not exist.
  private static let notFoundStatus: Int32 = 127

  private let options: Options
  private let report: (Event) -> Void
  private var connector: ReconnectingConnection
  private var queues: [PausedQueue]
  private let startTime: Instant = .now
  /// When to send the next pause request or, without a connection, when to connect.
  private var nextRequestTime: Instant = .now
  /// When the status of the queues was requested; nil once the pause request that follows the status is published.
  private var statusRequestTime: Instant?
  private var lease: PauseLease = PauseLease()
  private var hasReportedUnavailableMarker: Bool = false
  private var command: ForegroundCommand?
  /// Whether all workers have paused and finished their tasks.
  private var isPaused: Bool = false
  private var lastRunningCount: Int?
  /// When the consumers that have vanished without a reply count as exited; nil until a connection was found free.
  private var vanishedConsumersExitTime: Instant?

  package init(
    _ options: Options, on brokers: BrokerList, connectionOptions: Connection.Options,
    report: @escaping (Event) -> Void
  ) {
    self.options = options
    self.report = report
    connector = ReconnectingConnection(brokers: brokers, options: connectionOptions, retryTimeout: nil)
    queues = options.queues.map(PausedQueue.init)
  }

  /// Starts to catch the signals that `run(signals:)` handles.
  package func catchSignals() throws(SignalSetupError) -> Signals {
    try Signals(
      stopSignals: [SIGINT, SIGTERM, SIGHUP, SIGQUIT], interruptRequestsAfter: Self.signalsUntilInterrupt)
  }

  /// Pauses the workers, runs the command, and resumes the workers.
  ///
  /// - Throws: Why the first connection failed, or why no pause request can be published.
  package mutating func run(signals: borrowing Signals) throws(AMQPError) -> ExitReason {
    defer { resumeWorkers() }
    var hasForwardedSignal = false
    while true {
      do throws(AMQPError) {
        if let reason = try runTurn() { return reason }
      } catch  where error.kind == .interrupted {
        // The signal that has caused the interruption is handled below.
      } catch {
        try handleDisconnect(error)
      }
      connector.wait(for: [signals.descriptor, signals.childDescriptor], until: nextRequestTime)
      if isPaused, lease.takeLapse() { report(.mayHaveLapsed) }
      signals.takeChildEvent()
      if let status = command?.reapIfExited() { return .commandExited(status) }
      for signal in signals.readSignals() {
        guard let command else { return .stopped(signal: signal) }
        guard !hasForwardedSignal else {
          command.kill()
          continue
        }
        hasForwardedSignal = command.forwardSignal(signal)
        if !hasForwardedSignal {
          // The terminal has sent the signal to the command, too, which may keep running: in psql, each Ctrl-C only
          // cancels a query. So this signal does not count towards interrupting the requests that renew the pause.
          Signals.interruptRequests(afterSignalCount: Self.signalsUntilInterrupt)
        }
      }
    }
  }

  /// Schedules a reconnect, or throws the error if the controller must give up.
  private mutating func handleDisconnect(_ error: AMQPError) throws(AMQPError) {
    // A running command is never abandoned, whatever happens to the broker or the queue.
    let mayReconnect = isPaused || (queues.contains(where: \.hasRequestedPause) && error.isTransient)
    guard mayReconnect else { throw error }
    for index in queues.indices { queues[index].workers.isDisconnected = true }
    let delay = min(connector.handleDisconnect(error) ?? .zero, Self.maxReconnectDelay)
    nextRequestTime = .after(delay)
    report(.connectionLost(error, retryDelay: delay))
  }

  // MARK: Requests

  /// Whether to publish a pause request as soon as the status of all queues has arrived.
  private var isRequestDue: Bool { statusRequestTime != nil }

  /// Reads the broker's events, sends the requests that are due, and starts the command if the workers have paused.
  ///
  /// - Returns: The reason to exit, if there is one.
  private mutating func runTurn() throws(AMQPError) -> ExitReason? {
    if nextRequestTime.hasPassed { try connector.connect() }
    while let event = try connector.nextEvent() { try handle(event) }
    guard connector.isOpen, let connection = connector.connection else { return nil }
    if nextRequestTime.hasPassed {
      nextRequestTime = .after(isPaused ? Self.requestInterval : Self.requestIntervalWhileBusy)
      connector.recordSuccess()
      if connection.blockedReason == nil, !isRequestDue {
        for index in queues.indices { try queues[index].requestStatus(on: connection) }
        statusRequestTime = .now
      }
    }
    // After `connection.blocked`, the broker responds to no more queue requests, so the status is not awaited.
    guard connection.blockedReason != nil || queues.allSatisfy(\.hasCurrentStatus) else {
      try renewIfStatusIsLate(on: connection)
      return nil
    }
    if !isPaused {
      switch try updateReadiness(on: connection) {
      case .waiting: break
      case .failed(let reason): return reason
      case .ready(let ignoredCount):
        beginPause(ignoredCount: ignoredCount)
        if let reason = startCommand() { return reason }
      }
    }
    if connection.blockedReason != nil {
      // The next request needs a new connection. The blocked connection is kept until the reply timeout, because the
      // replies arrive on the connection that has published the request.
      let replyDeadline = queues[0].workers.lastRequestTime + queues[0].workers.replyTimeout(on: connection)
      if replyDeadline.hasPassed { connector.dropConnection() }
      nextRequestTime = min(nextRequestTime, replyDeadline)
    } else if isRequestDue {
      try publishPauseRequest(on: connection)
      statusRequestTime = nil
    }
    return nil
  }

  /// Publishes one message for all queues, even if the broker may refuse so many routing keys.
  ///
  /// A broker with an alarm would read only the first of several messages, and the other queues' leases would expire.
  private mutating func publishPauseRequest(on connection: Connection) throws(AMQPError) {
    let routingKeys = queues.flatMap(\.requestRoutingKeys)
    for index in queues.indices { queues[index].recordRequest() }
    let request = ControlRequest(.pause, argument: options.pauserID)
    try QueueWorkers.send(request, routingKeys: routingKeys, on: connection)
    try lease.didSendRequest(on: connection)
  }

  /// Keeps the connected workers paused while a queue request gets no response.
  ///
  /// From RabbitMQ 3.13 on, the declare of a marker queue whose node is dead hangs for longer than a lease lasts, and the
  /// other queue requests wait behind it (story `pause-with-silent-marker`).
  private mutating func renewIfStatusIsLate(on connection: Connection) throws(AMQPError) {
    guard let statusRequestTime, let request = queues.flatMap(\.pendingRequests).first else { return }
    if (statusRequestTime + PauseMarkerQueue.timeToLive).hasPassed {
      reportUnavailableMarker(connection.timeoutError(operation: request.operation))
    }
    // The first request needs the number of consumers from before it.
    guard queues[0].hasRequestedPause else { return }
    let renewalTime = max(statusRequestTime, queues[0].workers.lastRequestTime) + Self.maxStatusWait
    if renewalTime.hasPassed { try publishPauseRequest(on: connection) }
  }

  private mutating func reportUnavailableMarker(_ error: AMQPError) {
    if !hasReportedUnavailableMarker { report(.markerUnavailable(error)) }
    hasReportedUnavailableMarker = true
  }

  private mutating func handle(_ event: AMQP.Event) throws(AMQPError) {
    // The queue requests of the previous connection have ended with it.
    if case .opened = event { statusRequestTime = nil }
    lease.handle(event)
    for index in queues.indices {
      guard let error = try queues[index].handle(event, on: connector.connection) else { continue }
      if error.blamesHomeNode {
        reportUnavailableMarker(error)
      } else {
        report(.cannotPauseNewWorkers(error))
      }
    }
  }

  // MARK: Waiting for the workers

  private var workerCount: Int { Set(queues.flatMap(\.workers.replies).map(\.workerID)).count }

  /// Judges the replies and the counts of all queues, and reports the running tasks if their number has changed.
  private mutating func updateReadiness(on connection: Connection) throws(AMQPError) -> Readiness {
    var areQueuesReady = true
    for index in queues.indices {
      // Just before the next request, no reply is on its way that the closed channel would lose.
      if isRequestDue { try queues[index].workers.detectTypeIfNeeded(on: connection) }
      let readiness = queues[index].updateReadiness(
        on: connection, ignoringUnresponsiveConsumers: options.ignoresUnresponsiveConsumers)
      switch readiness {
      case .ready: break
      case .busy: areQueuesReady = false
      case .unresponsiveConsumers(let count):
        return .failed(.unresponsiveConsumers(count, queue: queues[index].workers.queue))
      }
    }
    if areQueuesReady { return try accountForSilentConsumers(on: connection) }
    vanishedConsumersExitTime = nil
    let runningCount = queues.reduce(0) { $0 + $1.workers.runningCount }
    if runningCount > 0, runningCount != lastRunningCount {
      report(.waitingForTasks(runningCount: runningCount, workerCount: workerCount))
    }
    lastRunningCount = runningCount
    return exitReasonIfTimedOut(runningCount: runningCount).map(Readiness.failed) ?? .waiting
  }

  /// Decides whether the consumers that have never replied keep the command from starting, once all queues are ready.
  private mutating func accountForSilentConsumers(on connection: Connection) throws(AMQPError) -> Readiness {
    let vanishedCount = queues.reduce(0) { $0 + $1.vanishedConsumerCount }
    if options.ignoresUnresponsiveConsumers {
      return .ready(ignoredCount: queues.reduce(vanishedCount) { $0 + $1.workers.unresponsiveConsumerCount })
    }
    guard vanishedCount > 0 else { return .ready(ignoredCount: 0) }
    if let vanishedConsumersExitTime {
      return vanishedConsumersExitTime.hasPassed ? .ready(ignoredCount: 0) : .waiting
    }
    // A second connection shows whether a worker could have opened one for its reply.
    do throws(AMQPError) {
      try Connection.open(to: connection.pinnedAddress, options: connection.options).close()
    } catch  where error.kind != .interrupted {
      return .failed(.workersMayBeUnheard(vanishedCount, error))
    }
    // The connection may have become free only now, so the workers get one more reply timeout.
    vanishedConsumersExitTime = .after(queues[0].workers.replyTimeout(on: connection))
    return .waiting
  }

  /// Returns what the controller is still waiting for, if `Options.timeout` has passed.
  private func exitReasonIfTimedOut(runningCount: Int) -> ExitReason? {
    // The timeout is for running tasks. While no worker has reported any, the workers get their full time to reply.
    guard runningCount > 0 || queues.allSatisfy(\.hasFirstReplyTimeoutPassed) else { return nil }
    guard let timeout = options.timeout, (startTime + timeout).hasPassed else { return nil }
    if runningCount == 0, !options.ignoresUnresponsiveConsumers,
      let workers = queues.first(where: { $0.workers.unresponsiveConsumerCount > 0 })?.workers
    {
      return .unresponsiveConsumers(workers.unresponsiveConsumerCount, queue: workers.queue)
    }
    return .timedOut(runningCount: runningCount)
  }

  // MARK: The pause

  /// Records and reports that all workers have paused.
  private mutating func beginPause(ignoredCount: Int) {
    isPaused = true
    let otherQueues = Set(queues.flatMap(\.workers.replies).flatMap(\.otherActiveQueues))
    report(
      .paused(
        workerCount: workerCount, ignoredCount: ignoredCount,
        continuingQueues: otherQueues.subtracting(options.queues).sorted()))
  }

  /// Starts the command, if there is one.
  ///
  /// - Returns: The reason to exit, if the command cannot be started.
  private mutating func startCommand() -> ExitReason? {
    guard !options.command.isEmpty else { return nil }
    do throws(SystemError) {
      command = try ForegroundCommand(options.command, environment: options.environment)
      return nil
    } catch {
      let status = error.code == ENOENT ? Self.notFoundStatus : Self.notExecutableStatus
      return .commandNotStarted(error, status: status)
    }
  }

  /// Removes the markers and publishes the resume request; if that fails, the workers resume when their leases expire.
  private mutating func resumeWorkers() {
    guard queues.contains(where: \.hasRequestedPause) else { return }
    do throws(AMQPError) {
      if !connector.isOpen || connector.connection?.blockedReason != nil { connector.dropConnection() }
      for queue in queues {
        do throws(AMQPError) {
          try queue.removeMarker(on: connector.open())
        } catch  where error.kind == .timedOut {
          // The marker is left to expire. The request that hangs would hold up the resume request on this connection.
          connector.dropConnection()
        }
      }
      let connection = try connector.open()
      let routingKeys = queues.map { ControlRequest.routingKey(forQueue: $0.workers.queue) }
      let request = ControlRequest(.resume, argument: options.pauserID)
      try QueueWorkers.send(request, routingKeys: routingKeys, on: connection)
      connection.close(within: Self.requestInterval)
    } catch {
      report(.resumeFailed(error))
    }
  }
}
