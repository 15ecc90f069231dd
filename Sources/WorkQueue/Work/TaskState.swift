/// Where a held task is on its way from the delivery to the ack, nack or reject.
///
/// Sources/README.md has a diagram of the states and their transitions.
enum TaskState: CaseIterable {
  /// The task was delivered, and is not in the task table yet.
  case new
  /// The task waits for a runner that has room, and for its gate to open.
  case prefetched
  /// The task is a redelivery that waits a moment for the claim of a worker that may still be running it.
  case awaitingClaim
  /// Another worker has claimed the task, and this worker keeps its delivery; see `DeliveryKeeper`.
  case kept
  /// A runner has the task: in a process, or in a batch that is still filling.
  case running
  /// A copy of the task, or its output, waits for a publisher confirm before the task's plan continues.
  case publishing
  /// The task has failed, and the broker will never accept its copy, so the original stays unacked (`Plan.leaveUnacked`).
  case unpublishable
  /// The task has ended for good, and its ack waits for the confirm of its completion for `publish --wait`.
  case reporting
  /// The attempt is over, but the task's channel has closed, so only a redelivery can be acked, here or by a keeper.
  case awaitingRedelivery
  /// The worker no longer holds the task: its ack, nack or reject is buffered, or its delivery tag is void.
  case settled

  /// Whether the task's plan has begun, and waits for a confirm, for a redelivery or for the worker's exit.
  var isSettling: Bool {
    switch self {
    case .publishing, .unpublishable, .reporting, .awaitingRedelivery: true
    case .new, .prefetched, .awaitingClaim, .kept, .running, .settled: false
    }
  }

  /// Returns whether a task in this state may move to `next`.
  func allowsTransition(to next: TaskState) -> Bool { successors.contains(next) }

  /// The states that may follow this one.
  ///
  /// Each state from which a plan can reach its last step leads to `reporting` if a publisher waits for the task.
  private var successors: [TaskState] {
    switch self {
    case .new: [.prefetched]
    // A prefetched task is published before its run if it may be a poison message, or to check its reply queue.
    // A redelivery can get a plan at once: to be parked without a run, or the plan of a retained result.
    case .prefetched:
      [.prefetched, .awaitingClaim, .kept, .running, .publishing, .unpublishable, .reporting, .settled]
    // A task that nobody claims is prefetched again. A task that is put back into its queue may need a replacement.
    case .awaitingClaim: [.prefetched, .kept, .publishing, .settled]
    case .kept: [.prefetched, .awaitingClaim, .publishing, .settled]
    case .running: [.publishing, .reporting, .awaitingRedelivery, .settled]
    // A plan may have several publishes. If one before the run is refused, the task runs as it is.
    case .publishing: [.prefetched, .publishing, .unpublishable, .reporting, .awaitingRedelivery, .settled]
    case .unpublishable, .reporting: [.awaitingRedelivery, .settled]
    // The redelivery resumes the plan where the closed channel has interrupted it.
    case .awaitingRedelivery: [.publishing, .unpublishable, .reporting, .settled]
    case .settled: []
    }
  }
}

/// Whether the broker still expects an ack, nack or reject for the delivery of a held task.
package enum AckState: Equatable, Sendable {
  /// The delivery tag is valid, and the broker waits for the task to be settled.
  case unacked
  /// The queue was deleted together with its unacked tasks, so the task is not redelivered.
  case queueDeleted
  /// The task was acked when it started (`--no-ack`), so it is lost unless it finishes in this worker.
  case ackedAtStart
  /// The delivery's channel has closed, so its tag is void and the broker redelivers the task.
  case orphaned

  /// Returns whether a delivery in this state may move to `next`.
  func allowsTransition(to next: AckState) -> Bool {
    switch self {
    case .unacked: next == .ackedAtStart || next == .orphaned
    case .orphaned: next == .unacked || next == .queueDeleted
    case .queueDeleted, .ackedAtStart: false
    }
  }
}
