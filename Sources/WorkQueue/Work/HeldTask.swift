package import AMQP
package import SystemSupport

/// A task that the worker holds, from its delivery until it is settled.
///
/// This is a class, because a message is large and many parts of the worker refer to the same task.
package final class HeldTask {
  /// The memory that a held task takes beside its body, in bytes.
  private static let estimatedOverhead: Int = 512

  package let queue: TaskQueue
  /// An estimate of the memory that the task takes, in bytes.
  let estimatedByteCount: Int
  /// The newest delivery of the task; a redelivery replaces a delivery whose channel has closed.
  package private(set) var delivery: Delivery
  package private(set) var history: DeliveryHistory
  /// When `delivery` arrived, which is about when the broker's consumer timeout began to run.
  private(set) var deliveryTime: Instant
  /// The `TaskQueue.subscriptionNumber` of the subscription that has received `delivery`.
  private(set) var subscriptionNumber: Int

  // MARK: Changed by the task table

  private(set) var state: TaskState = .new
  package var ackState: AckState { storedAckState }
  /// The storage is private, so that the optimiser can remove its checks of exclusive access, a dozen for each task.
  private var storedAckState: AckState = .unacked
  /// The position of `delivery` among all deliveries to this worker, counted from 1.
  var sequenceNumber: Int = 0
  /// The key of the task among the settling tasks; meaningful only while `state.isSettling`.
  var settlingNumber: UInt64 = 0
  /// Whether the task counts against the worker's prefetch while its publish is unconfirmed.
  var countsAgainstPrefetch: Bool = true
  /// The publish that the task waits for, or waited for last; an earlier publish of the task is cancelled.
  var currentPublish: TaskPublish?
  /// Whether the broker has refused a copy that would have reset the task's delivery count.
  var wasReplacementRefused: Bool = false
  /// The key under which the table finds the task for its redelivery; nil unless the task is orphaned.
  var orphanFingerprint: Int?

  // MARK: Changed by the scheduler and the runners

  /// The number by which messages name the task, counted from 1 in this worker; 0 until an attempt begins.
  package private(set) var number: Int = 0
  /// The number of this attempt, counted from 1 over all workers; 0 until the attempt begins.
  package private(set) var attempt: Int = 0
  /// When the attempt began; until then, when the task was delivered.
  package private(set) var startTime: Instant
  /// Whether the work has started, which it has not if the attempt ended without a run.
  package internal(set) var hasStarted: Bool = false
  /// Whether a resident process has exited before its first result while this was its oldest task.
  var hasSeenEarlyExit: Bool = false
  /// Whether the task was in a batch that has failed, so that the failure of a part of that batch is not reported again.
  var wasInFailedBatch: Bool = false
  /// The process that works on the task.
  var commandPID: Int32?
  /// The file in `--output-dir` of the last process that has worked on the task.
  package internal(set) var outputFile: FilePath?
  /// The last progress that the command has reported on descriptor 3.
  package internal(set) var progress: String?
  /// Whether the worker has reported that the task runs for long.
  var isReportedAsLong: Bool = false

  // MARK: Changed by the settler

  /// The step that the task is at, with all steps after it; nil until the first plan is made.
  var plan: Plan?
  /// The result of the last attempt in this worker.
  var result: AttemptResult?
  /// The message with the task's completion, whose confirm a reporting task waits for.
  var completionBatch: CompletionOutbox.Batch?
  /// Whether the task's replacement gets the header `TaskHeaders.identity`; see `RetainedResults.Entry.anonymous`.
  var needsIdentity: Bool = false

  // MARK: Changed by claims

  /// This worker's claim to the task, while the task is orphaned.
  var claim: Claim?
  /// Whether the task is replaced while it is kept or awaits a claim, so that its copy must wait for a claim, too.
  var mayRunElsewhere: Bool = false
  /// The hash by which claims name the task; nil if the task cannot be claimed.
  private(set) lazy var claimDigest: String? = delivery.claimDigest(in: queue.name)

  // MARK: Changed by control requests

  /// The reply queue and the broker of each `workq cancel` that waits for the task to stop.
  var cancellers: [(caller: String, address: Address)] = []

  init(_ delivery: Delivery, from queue: TaskQueue, at now: Instant) {
    self.delivery = delivery
    self.queue = queue
    estimatedByteCount = delivery.message.body.count + Self.estimatedOverhead
    history = delivery.history
    deliveryTime = now
    subscriptionNumber = queue.subscriptionNumber
    startTime = now
  }

  package var messageID: String? { delivery.message.properties.messageID }
  /// Whether the task's channel has closed, so that the broker redelivers a task that this worker still holds.
  var isOrphaned: Bool { ackState == .orphaned }
  /// Whether the task's current or last publish is its output for the queue of `--then`.
  var isPublishingToNextQueue: Bool { currentPublish?.destination == .nextQueue }
  var isCancelled: Bool { !cancellers.isEmpty }
  /// When the attempt ended; meaningful only while there is a `result`.
  var endTime: Instant { startTime + (result?.duration ?? .zero) }

  /// Moves the task to another state.
  ///
  /// Only `TaskTable` calls this, because it counts the tasks in each state.
  func transition(to next: TaskState) {
    assert(state.allowsTransition(to: next), "a task cannot move from \(state) to \(next)")
    state = next
  }

  /// Records whether the delivery can still be acked.
  ///
  /// Only `TaskTable` calls this, because it counts the orphaned tasks of each queue.
  func changeAckState(to next: AckState) {
    assert(ackState.allowsTransition(to: next), "a delivery cannot move from \(ackState) to \(next)")
    storedAckState = next
  }

  /// Numbers the attempt that begins now.
  func beginAttempt(number: Int, attempt: Int, at now: Instant) {
    self.number = number
    self.attempt = attempt
    startTime = now
  }

  /// Replaces the orphaned delivery by its redelivery, whose tag can be acked.
  func adopt(_ redelivery: HeldTask) {
    changeAckState(to: .unacked)
    delivery = redelivery.delivery
    history = redelivery.history
    deliveryTime = redelivery.deliveryTime
    subscriptionNumber = redelivery.subscriptionNumber
    sequenceNumber = redelivery.sequenceNumber
    countsAgainstPrefetch = redelivery.countsAgainstPrefetch
    wasReplacementRefused = redelivery.wasReplacementRefused
  }
}

extension HeldTask: CommandTask {
  var message: Message { delivery.message }
  var queueName: String { queue.name }
  var origin: (exchange: String, routingKey: String) { delivery.origin }
  var wasDelivered: Bool { history.wasDeliveredBefore }
}
