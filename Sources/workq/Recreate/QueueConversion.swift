internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Moves a queue's tasks to `QUEUE.converting`, replaces the queue, and moves the tasks back.
///
/// Each task is in one of the two queues at all times, and `EmptyQueueDeleter` deletes a queue only when it is empty. So the same
/// command can continue from any state, and nothing records how far a run has come.
final class QueueConversion {
  /// The limit for the moves from one queue; the later moves fetch the tasks that have arrived meanwhile.
  private static let maxMoveCount: Int = 3
  /// How long the old queue must stay empty before its deletion, which shows that no publisher is busy.
  ///
  /// The broker confirms a task that reaches a classic queue during its deletion (`handle_eol` in `rabbit_channel`).
  private static let quietPeriod: Duration = .seconds(1)

  private let plan: RecreatePlan
  private let lock: RecreateLock
  private let signals: Signals
  private var connection: Connection
  /// The number of tasks that this run has moved to the temporary queue.
  private var storedCount: Int = 0
  private var listing: ConversionListing
  private var deleter: EmptyQueueDeleter
  /// Keeps retries and delayed tasks away, from the last moves out of the old queue until the new queue exists.
  private var dueTaskHold: DueTaskHold?
  private var checks: RecreateChecks { RecreateChecks(plan: plan) }

  init(_ plan: RecreatePlan, lock: RecreateLock, on connection: Connection) throws(SignalSetupError) {
    self.plan = plan
    self.lock = lock
    self.connection = connection
    listing = ConversionListing(plan: plan, options: connection.options)
    deleter = EmptyQueueDeleter(plan: plan, lock: lock)
    signals = try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 2)
  }

  /// Brings the queue from `state` to the plan's declaration; after a signal, the process ends here.
  func run(from state: Recreate.QueueState) throws(Failure) {
    do throws(Failure) {
      try convert(from: state)
    } catch {
      throw deleter.deletedTaskCount > 0 ? Failure(.partiallyPublished, message: error.message) : error
    }
    guard deleter.deletedTaskCount > 0 else { return }
    throw Failure(
      .partiallyPublished,
      message: "\(plan.address.location): '\(plan.name)' was recreated, but has lost "
        + NumberFormat.taskCount(deleter.deletedTaskCount))
  }

  private func convert(from state: Recreate.QueueState) throws(Failure) {
    do {
      defer { releaseDueTasks() }
      if state == .different { try emptyAndDeleteQueue() }
      try declareQueue(isNew: state != .equal)
    } catch {
      exitIfInterrupted()
      // `pause` resumes the workers when this process has ended, so the tasks must be where the workers look.
      let areTasksBack: Bool = !deleter.isDeletionPending && recover(from: error)
      throw plan.failure(for: error, mayHaveStrandedTasks: !areTasksBack)
    }
    let returnedCount: Int
    do {
      returnedCount = try moveTasksBack()
      try deleteTemporaryQueue()
    } catch {
      exitIfInterrupted()
      throw plan.failure(for: error, mayHaveStrandedTasks: true)
    }
    // The moves have counted only their targets, and a TTL can also discard tasks between the moves.
    guard returnedCount < storedCount else { return }
    let loss: Failure = plan.failure(forLostCount: storedCount - returnedCount, in: plan.temporaryName)
    throw Failure(loss.status, message: "\(loss.message); '\(plan.name)' was recreated with the other tasks")
  }

  // MARK: The steps

  private func emptyAndDeleteQueue() throws {
    // After the deletion, no queue would have the name if the broker refused the dead-letter queue.
    try plan.declare.declareAndFlushDeadLetterQueue(of: plan.typedDeclaration, on: &connection)
    if try connection.status(ofQueue: plan.temporaryName) == nil { try createTemporaryQueue() }
    try emptyQueue()
    try checks.checkKeepsTasks(of: [plan.temporaryName], on: connection)
    // The broker's conditions miss the unacked tasks of readers and of stopping workers.
    var readingLock = try ReadingLock.acquire(for: plan.name, on: &connection) {
      ReportingBrowser.reportWait(for: plan.name, to: plan.console)
    }
    guard readingLock != .timedOut else {
      throw plan.refusal(.temporaryFailure, "another command is reading it")
    }
    try checks.checkUnused(near: connection)
    exitIfInterrupted()
    try deleter.deleteOldQueue(on: connection, hold: dueTaskHold)
    plan.console.info("any old bindings of '\(plan.name)' are gone; the new queue gets only those of --bind")
    try readingLock.release(on: connection)
    // On RabbitMQ 3.10, a channel that has used the classic queue crashes at `basic.get` from the new quorum queue
    // (`RecreateTests`, "a missing queue is created").
    try connection.closeChannel()
  }

  /// Moves the backlog, holds the tasks that would fall due, and moves those that have fallen due before.
  private func emptyQueue() throws {
    flushDefinition(of: plan.temporaryName)
    // The backlog comes first, because its move can outlast the margin of the hold.
    if try !checkStaysIdle(plan.name, for: .zero) {
      storedCount = try move(from: plan.name, to: plan.temporaryName)
    }
    dueTaskHold = try DueTasks(plan: plan).hold(near: connection)
    exitIfInterrupted()
    storedCount += try moveAll(from: plan.name, to: plan.temporaryName, quietPeriod: Self.quietPeriod)
  }

  private func releaseDueTasks() {
    do throws(AMQPError) {
      try dueTaskHold.take()?.release()
    } catch {
      // The end of the hold's connection has requeued the tasks, too.
      plan.console.debug(error.fullDescription)
    }
  }

  private func createTemporaryQueue() throws {
    try connection.perform(.declare(UnfinishedConversion.temporaryDeclaration(for: plan.name)))
    listing.list()
    try checks.checkTemporaryQueue(on: connection)
  }

  private func declareQueue(isNew: Bool) throws {
    guard try plan.declareUnlessDifferent(on: connection) else {
      throw plan.refusal(
        .temporaryFailure,
        "another client has created it with other properties (stop its publishers and workers)")
    }
    try plan.declare.declareAndFlush(plan.name, isNew: isNew, on: &connection)
  }

  /// Moves the tasks to the new queue, warns of those that a restart would take, and returns the number of all.
  private func moveTasksBack() throws -> Int {
    flushDefinition(of: plan.name)
    var transientCount: Int = 0
    let movedCount: Int = try moveAll(from: plan.temporaryName, to: plan.name) { task in
      if task.message.properties.deliveryMode != .persistent { transientCount += 1 }
    }
    if transientCount > 0, plan.newType == .classic {
      plan.console.warning(
        "a restart of the broker will remove \(NumberFormat.taskCount(transientCount)) from '\(plan.name)', because a "
          + "classic queue keeps only persistent tasks (to keep all, recreate it with --type quorum)")
    }
    return movedCount
  }

  private func deleteTemporaryQueue() throws {
    try deleter.deleteTemporaryQueue(on: connection)
    let isUnlisted: Bool = FamilyDeleter(settings: plan.settings).unregister(
      plan.temporaryName, on: connection)
    if !isUnlisted { plan.console.debug("'\(plan.temporaryName)' may stay in the list of queues") }
  }

  // MARK: Moves

  /// Waits until the target of a move is on the broker's disk, even if a killed run or another client has created it.
  private func flushDefinition(of target: String) {
    let newQueueGuard = NewQueueGuard()
    newQueueGuard.add(target, createdOn: connection)
    newQueueGuard.waitUntilFlushed()
  }

  /// Moves tasks until `source` has had neither a task nor a consumer for `quietPeriod`, and returns their number.
  private func moveAll(
    from source: String, to target: String, quietPeriod: Duration = .zero, isRecovering: Bool = false,
    visit: (Delivery) -> Void = { _ in }
  ) throws -> Int {
    var movedCount: Int = 0
    var moveCount: Int = 0
    while try !checkStaysIdle(source, for: quietPeriod) {
      guard moveCount < Self.maxMoveCount else { throw plan.refusal(forRefilledQueue: source) }
      movedCount += try move(from: source, to: target, isRecovering: isRecovering, visit: visit)
      moveCount += 1
    }
    return movedCount
  }

  /// Moves the tasks that are ready now, and returns their number.
  private func move(
    from source: String, to target: String, isRecovering: Bool = false, visit: (Delivery) -> Void = { _ in }
  ) throws -> Int {
    if !isRecovering { try listing.listBeforeMove(keepingAlive: connection) }
    exitIfInterrupted()
    let move = CountedMove(plan: plan, source: source, target: target, toleratesConsumers: isRecovering)
    let movedCount: Int = try move.run(on: &connection, signals: signals, visit: visit)
    exitIfInterrupted()
    return movedCount
  }

  /// Returns whether a queue is missing, or has neither a task nor a consumer, both now and after `period`.
  private func checkStaysIdle(_ queue: String, for period: Duration) throws(AMQPError) -> Bool {
    guard let status = try connection.verifiedStatusKeepingLocks(ofQueue: queue) else { return true }
    guard status.readyCount == 0, status.consumerCount == 0 else { return false }
    guard period > .zero else { return true }
    let deadline: Instant = .after(period)
    while !deadline.hasPassed { _ = try connection.nextEvent(within: deadline.remaining ?? .zero) }
    return try checkStaysIdle(queue, for: .zero)
  }

  // MARK: After a failure

  /// Moves the tasks back to whichever queue has the name now, and returns whether that has succeeded.
  private func recover(from error: any Error) -> Bool {
    do {
      if error is AMQPError {
        // Only the end of the connection returns the tasks that a failed move holds.
        connection.close()
        connection = try connection.openAnother()
        // This second lock ends with the connection. It keeps another run from deleting the queue that the tasks return to.
        _ = try RecreateLock(for: plan.name, on: connection)
      }
      guard try connection.status(ofQueue: plan.temporaryName) != nil else { return true }
      flushDefinition(of: plan.name)
      _ = try moveAll(from: plan.temporaryName, to: plan.name, isRecovering: true)
      // Only a run whose first lock is unbroken deletes a queue, because the copies of a connection that has ended may
      // still arrive. An empty temporary queue disturbs no command, and the next run deletes it.
      if lock.isUnbroken(on: connection) { try deleteTemporaryQueue() }
      return true
    } catch {
      exitIfInterrupted()
      let reason: String =
        (error as? AMQPError)?.fullDescription ?? (error as? Failure)?.message ?? "\(error)"
      plan.console.alwaysWarn("not all tasks were moved back: \(reason)")
      return false
    }
  }

  /// Ends the process by the signal that has arrived, if any; the tasks stay where they are, so that they keep their order.
  private func exitIfInterrupted() {
    guard let signal = Signals.stopSignal else { return }
    plan.console.alwaysWarn("stopped: \(plan.strandedTasksNotice) (to finish, run: \(plan.commandLine))")
    Signals.die(by: signal)
  }
}
