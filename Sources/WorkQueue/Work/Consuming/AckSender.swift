internal import AMQP
internal import SystemSupport

/// Decides when the acks, nacks and rejects of a queue are sent, and when its other deliveries are held.
///
/// The task table fills the queue's `AckBuffer`. `CommitPacing` and `ExitAckStrategy` can delay a flush, and
/// `HoldSchedule` can ask for one.
final class AckSender {
  private let queue: TaskQueue
  private let timer: LoopTimer
  private let tasks: TaskTable
  private let shutdown: Shutdown
  /// The connection's `readCount` when an ack or nack was last sent; nil before the first.
  private var readCountAtLastAck: Int?
  /// Nil unless long tasks need a transaction on the current connection.
  private var holdSchedule: HoldSchedule?
  /// When an ack or nack was last sent.
  private(set) var lastAckTime: Instant = .past
  private var heldCountAtLastAck: Int = 0
  /// Whether a subscription on this connection has begun while earlier subscriptions had many unacked tasks.
  private var hasOverlappingSubscriptions: Bool = false
  /// The number of commits that `ExitAckStrategy.usesFewCommits` has led to on this connection.
  private var exitCommitCount: Int = 0

  init(queue: TaskQueue, timer: LoopTimer, tasks: TaskTable, shutdown: Shutdown) {
    self.queue = queue
    self.timer = timer
    self.tasks = tasks
    self.shutdown = shutdown
  }

  /// Lets old deliveries be held in a transaction, until `reset()`.
  func enableHolds() { holdSchedule = HoldSchedule() }

  /// Schedules the hold of a delivery that has just arrived.
  func recordDelivery() { holdSchedule?.recordDelivery(at: timer.turnTime) }

  /// Records that a subscription begins, whose prefetch does not cover the tasks that are already unacked.
  func recordSubscription() {
    guard !hasOverlappingSubscriptions, tasks.heldCount > Connection.maxUnbufferedAcks else { return }
    let unackedCount = tasks.all { $0.queue === queue && $0.ackState == .unacked }.count
    hasOverlappingSubscriptions = unackedCount > Connection.maxUnbufferedAcks
  }

  /// Forgets the state that belongs to the current connection.
  func reset() {
    readCountAtLastAck = nil
    holdSchedule = nil
    hasOverlappingSubscriptions = false
    exitCommitCount = 0
  }

  // MARK: Sending

  /// Sends the queue's buffered acks, nacks and rejects, and holds the other deliveries if one of them is old.
  ///
  /// With `collectsNacks`, nacks stay in the buffer until something else must be sent. With `isLast`, the channel is about
  /// to close, so that nothing waits for a later commit of the exit.
  func flush(to connection: Connection?, collectsNacks: Bool = false, isLast: Bool = false) {
    let hasAcks = !queue.pendingAcks.isEmpty
    let isHoldCheckDue = timer.isDueOrSchedule(holdSchedule?.nextCheckTime ?? .never)
    guard hasAcks || isHoldCheckDue, let connection, !mustAwaitCommit(on: connection) else { return }
    if collectsNacks, queue.pendingAcks.hasOnlyNacks, !isHoldCheckDue { return }
    let oldestTask = tasks.oldestUnacked(of: queue)
    if hasAcks, needsFewCommits(on: connection) {
      let mayWait: Bool = oldestTask != nil && !isLast && !isHoldCheckDue
      let interval: Duration = ExitAckStrategy.interval(
        afterCommitCount: exitCommitCount, unackedCount: tasks.heldCount)
      if mayWait, interval > .zero, !timer.isDueOrSchedule(lastAckTime + interval) { return }
      connection.enterTransactionMode()
      exitCommitCount += 1
    }
    // In transaction mode, acks end the hold, so each flush decides anew.
    let needsHoldCheck = isHoldCheckDue || connection.isInTransactionMode
    let holdsRest = needsHoldCheck && checkHold(oldestTask: oldestTask)
    queue.pendingAcks.flush(
      to: connection, oldestUnsettledTag: oldestTask?.delivery.tag.number, holdsRest: holdsRest)
    guard hasAcks else { return }
    readCountAtLastAck = connection.readCount
    lastAckTime = timer.turnTime
    heldCountAtLastAck = tasks.heldCount
  }

  /// Returns whether settlements stay in the buffer, because earlier rounds of the transaction are in flight.
  ///
  /// A stopping worker has only its running tasks left to settle, and closes the connection behind their rounds.
  private func mustAwaitCommit(on connection: Connection) -> Bool {
    guard connection.pendingCommitCount > 0, !shutdown.isUnderway else { return false }
    let wait: Duration = CommitPacing.wait(
      pendingCommitCount: connection.pendingCommitCount, heldCount: tasks.heldCount,
      heldCountAtLastRound: heldCountAtLastAck, isReading: tasks.isBelowByteLimit)
    return !timer.isDueOrSchedule(lastAckTime + wait)
  }

  /// Returns whether a stopping worker has, or has had, so many tasks to settle that the channel could buffer their acks.
  ///
  /// A worker that is only paused sends plain acks, because a channel cannot leave transaction mode.
  private func needsFewCommits(on connection: Connection) -> Bool {
    guard shutdown.isUnderway else { return false }
    let hasManyTasks: Bool = tasks.heldCount + queue.pendingAcks.count > Connection.maxUnbufferedAcks
    guard hasManyTasks || exitCommitCount > 0 else { return false }
    return ExitAckStrategy(on: connection.brokerVersion).usesFewCommits
  }

  /// Returns whether to hold the deliveries now.
  private func checkHold(oldestTask: HeldTask?) -> Bool {
    // The next pass schedules the wake-up for the next check.
    timer.setNeedsAnotherPass()
    let now = timer.turnTime
    return holdSchedule?.check(oldestDeliveryTime: oldestTask?.deliveryTime, now: now) == true
  }

  // MARK: Acks that may be lost

  /// Returns whether results were sent in this session, and nothing has arrived from the broker since the last flush.
  func isBrokerSilentSinceResults(on connection: Connection) -> Bool {
    queue.pendingAcks.hasFlushedResults && readCountAtLastAck == connection.readCount
  }

  /// Returns whether so many acks may be outstanding that closing the channel could lose some of them.
  func mayBrokerBufferAcks(prefetch: UInt16) -> Bool {
    // The broker processes earlier acks before it delivers beyond the prefetch, so no more than that many can be
    // outstanding.
    let maxOutstandingAcks: Int = min(
      queue.pendingAcks.flushedMethodCount, prefetch == 0 ? .max : Int(prefetch))
    // Exempt tasks belong to earlier subscriptions, for each of which even a combined ack is a command to the queue.
    return maxOutstandingAcks + queue.pendingAcks.exemptAckCount > Connection.maxUnbufferedAcks
  }

  /// Returns how an exiting worker waits until the queue has applied the acks, or nil if the acks are too few to be buffered.
  func waitAtExit(prefetch: UInt16, on version: BrokerVersion?) -> Connection.AckWait? {
    let strategy: ExitAckStrategy = ExitAckStrategy(on: version)
    if mayBrokerBufferAcks(prefetch: prefetch) { return strategy.waitAfterManyAcks }
    // With `--also`, each task of a batch can come from a subscription of its own, so the last prefetch is no bound.
    return hasOverlappingSubscriptions ? strategy.waitAfterOverlap : nil
  }
}
