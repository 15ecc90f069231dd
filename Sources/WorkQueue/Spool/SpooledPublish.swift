internal import AMQP
internal import SystemSupport

/// A publish that stores tasks in a spool while the broker does not accept them.
///
/// 1. The spool is replayed before the first new task is published, so that tasks keep their order. While
///    another process is replaying it, new tasks are spooled, and that process publishes them.
/// 2. A task is spooled unless the error is about the task itself, or its queue has other properties.
/// 3. While the input lasts, the spool is replayed again as `ReplaySchedule` decides, and at once after a lost
///    connection.
/// 4. The limit of `--unless-waiting` also counts the tasks that the first replay leaves in the spool.
/// 5. A spool that cannot be used is reported, and keeps no task from the broker.
package struct SpooledPublish: ~Copyable {
  /// The limit of `--unless-waiting`: nothing is published if the `queues` have `count` or more ready and spooled tasks.
  package typealias BacklogLimit = (queues: QueueFamily, count: Int)

  /// How a publish has ended.
  package enum PublishResult: Equatable {
    /// The source has received the result of each task that was read.
    case finished
    /// No task was read, because the `BacklogLimit` was reached.
    case skipped(queue: String, backlogCount: Int)
  }

  private let options: SpoolOptions
  private let environment: PublishEnvironment
  private let report: (SpoolEvent) -> Void
  /// The reason why the broker accepts no tasks at present.
  ///
  /// Each replay finds this out anew.
  private var brokerError: AMQPError?
  /// Whether new tasks must be spooled because another process is still publishing older tasks.
  private var isBehindAnotherProcess: Bool = false
  private var hasStoredTasks: Bool = false

  package init(
    options: SpoolOptions, environment: PublishEnvironment = PublishEnvironment(),
    report: @escaping (SpoolEvent) -> Void
  ) {
    self.options = options
    self.environment = environment
    self.report = report
  }

  /// Whether new tasks go to the broker rather than to the spool.
  private var canPublish: Bool { !isBehindAnotherProcess && brokerError == nil }

  /// The error of the broker, if it is one that no later attempt can overcome.
  private var fatalBrokerError: AMQPError? { brokerError?.kind.isRecoverable == false ? brokerError : nil }

  /// Publishes or spools all tasks of the source, unless the limit is reached.
  ///
  /// - Throws: The first error that kept tasks from being spooled. While the broker accepts tasks, the rest of
  ///   the input is published before the error is thrown.
  package mutating func run(
    _ source: inout some SpoolableSource & ~Copyable, using publisher: inout some SpoolPublisher & ~Copyable,
    unless limit: BacklogLimit? = nil
  ) throws(SpoolingError) -> PublishResult {
    let lock = replay(for: &source, using: &publisher, lockDeadline: environment.now() + options.lockTimeout)
    isBehindAnotherProcess = lock == .unavailable
    source.didFinishFirstReplay()
    if let limit {
      let spooledCount = spooledTaskCount(for: limit.queues.workQueue)
      let readyCount = requestReadyCount(of: limit.queues, using: &publisher)
      let backlogCount = spooledCount + readyCount
      // A fatal error must end the command with a failure, however many tasks are waiting.
      if fatalBrokerError == nil, backlogCount >= limit.count {
        // The tasks of a blocked spool count as waiting, so every later run would be skipped in silence, too.
        if let brokerError, brokerError.mayBeCausedByName { report(.keepingTasks(because: brokerError)) }
        return .skipped(queue: limit.queues.workQueue, backlogCount: backlogCount)
      }
    }
    try publishOrSpool(&source, using: &publisher)
    return .finished
  }

  // MARK: New tasks

  /// Publishes, spools and replays in turn, until the input ends.
  private mutating func publishOrSpool(
    _ source: inout some SpoolableSource & ~Copyable, using publisher: inout some SpoolPublisher & ~Copyable
  ) throws(SpoolingError) {
    var firstError: SpoolingError?
    repeat {
      do throws(AMQPError) {
        // The publisher returns when the input ends, or the source has tasks for the spool.
        if canPublish { try publisher.publish(&source) }
      } catch {
        brokerError = error
      }
      if let error = fatalBrokerError {
        try spoolTasks(of: &source, readingUntil: nil)
        source.abort(with: error)
        return
      }
      if !canPublish { scheduleReplayAfterOutage(for: &source) }
      let isStopping = environment.isStopRequested() || source.hasOutputFailed
      // Without a deadline, no further input is read, and only the tasks that were held back are spooled.
      var deadline: Instant? = canPublish ? nil : source.replaySchedule.nextReplay
      // The records that have been read already would be lost with the process, so they are spooled, too.
      if isStopping { deadline = .past }
      do throws(SpoolingError) {
        try spoolTasks(of: &source, readingUntil: deadline)
      } catch {
        // As long as the broker accepts tasks, the rest of the input can be published without the spool.
        guard canPublish else { throw error }
        firstError = firstError ?? error
      }
      // A signal may also have arrived while the source was waiting for input.
      if !isStopping, !environment.isStopRequested() { replayIfDue(for: &source, using: &publisher) }
    } while !source.hasStoppedReading
    if let firstError { throw firstError }
  }

  /// Stores the tasks that the source has held back in the spool, and notifies the source whether that has succeeded.
  ///
  /// With a `deadline`, the tasks that the source can read until then are spooled, too.
  private mutating func spoolTasks(
    of source: inout some SpoolableSource & ~Copyable, readingUntil deadline: Instant?
  ) throws(SpoolingError) {
    var unreportedError = brokerError ?? source.persistentSpoolReason
    source.persistentSpoolReason = nil
    while true {
      let tasks = source.takeTasksToSpool(readingUntil: deadline)
      if !tasks.isEmpty {
        try store(tasks, of: &source)
        if let error = unreportedError { report(.keepingTasks(because: error)) }
        unreportedError = nil
        if !hasStoredTasks, Files.isOnOverlay(options.directory) { report(.storedOnOverlay) }
        hasStoredTasks = true
        source.recordSpooled(tasks)
      }
      guard !source.hasStoppedReading, let deadline, environment.now() < deadline else { return }
    }
  }

  /// Stores tasks as one new segment, or notifies the source that they have failed.
  private func store(
    _ tasks: [PublishTask], of source: inout some SpoolableSource & ~Copyable
  ) throws(SpoolingError) {
    do throws(SpoolError) {
      try Spool(directory: options.directory, disk: options.disk).add(tasks.map(\.envelope))
    } catch {
      let failure = SpoolingError(spoolError: error, brokerError: brokerError)
      source.didFailToSpool(tasks, because: failure)
      throw failure
    }
  }

  // MARK: Replays

  private func scheduleReplayAfterOutage(for source: inout some SpoolableSource & ~Copyable) {
    source.replaySchedule.recordOutage(at: environment.now())
    guard let brokerError, source.mayReconnectAtOnce(after: brokerError) else { return }
    source.recordReconnect()
    source.replaySchedule.scheduleImmediateReplay()
  }

  private mutating func replayIfDue(
    for source: inout some SpoolableSource & ~Copyable, using publisher: inout some SpoolPublisher & ~Copyable
  ) {
    // The other process may have ended its replay before our last tasks were in the spool.
    let mayLeaveTasksBehind = source.hasStoppedReading && isBehindAnotherProcess
    let isScheduled = source.replaySchedule.isReplayDue(
      at: environment.now(), isAtEndOfInput: source.hasStoppedReading)
    guard mayLeaveTasksBehind || isScheduled else { return }
    let wasPublishing = canPublish
    let lock = replay(for: &source, using: &publisher, lockDeadline: .past)
    // If we were publishing, our only spooled tasks are those of blocked destinations, which stay blocked.
    isBehindAnotherProcess = lock == .unavailable && !wasPublishing
  }

  /// Replays the spool, and updates `brokerError` and the source's schedule.
  ///
  /// - Returns: Whether the lock was acquired. A spool that cannot be used counts as acquired, so that it keeps
  ///   no new task from the broker.
  private mutating func replay(
    for source: inout some SpoolableSource & ~Copyable,
    using publisher: inout some SpoolPublisher & ~Copyable, lockDeadline: Instant
  ) -> SpoolReplay.LockResult {
    var replay = SpoolReplay(for: .beforeNewTasks, options: options, environment: environment, report: report)
    var lock = SpoolReplay.LockResult.acquired
    do throws(SpoolError) {
      lock = try replay.run(using: &publisher, lockDeadline: lockDeadline)
    } catch {
      report(.replayFailed(error))
    }
    brokerError = replay.brokerError
    var blockedDestinations: Set<[String]> = replay.blockedDestinations
    if lock == .unavailable {
      assert(brokerError == nil, "a replay must not wait for a lock after an error of the broker")
      report(.lockedByAnotherProcess)
      blockedDestinations = source.replaySchedule.blockedDestinations
    }
    source.replaySchedule.recordReplay(leavingBlocked: blockedDestinations, at: environment.now())
    return lock
  }

  // MARK: The backlog limit

  /// Counts the tasks in the spool that go to a queue.
  private func spooledTaskCount(for queue: String) -> Int {
    var count = 0
    for directory in options.replayedDirectories {
      // The replay has just reported a directory that cannot be used.
      guard let spool = try? Spool(directory: directory, disk: options.disk) else { continue }
      for segment in (try? spool.segments()) ?? [] {
        // The process that replays the spool reports a segment that cannot be read, or has just removed it.
        let tasks = (try? spool.read(segment)) ?? []
        count += tasks.count { $0.exchange.isEmpty && $0.routingKey == queue }
      }
    }
    return count
  }

  /// Asks the broker for the ready count of the queues.
  ///
  /// - Returns: The count, or zero if the broker has failed, in which case `brokerError` has the reason.
  private mutating func requestReadyCount(
    of queues: QueueFamily, using publisher: inout some SpoolPublisher & ~Copyable
  ) -> Int {
    guard brokerError == nil else { return 0 }
    do throws(AMQPError) {
      return try publisher.fetchReadyCount(in: queues)
    } catch {
      brokerError = error
      return 0
    }
  }
}
