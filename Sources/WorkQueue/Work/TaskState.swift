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
  func allowsTransition(to next: TaskState) -> Bool {
    switch (self, next) {
    case (.new, .prefetched):
      return true
    // A prefetched task is published before its run if it may be a poison message, or to check its reply queue.
    case (.prefetched, .running), (.prefetched, .publishing), (.prefetched, .settled):
      return true
    // A redelivery can get a plan at once: to be parked without a run, or the plan of a retained result.
    case (.prefetched, .prefetched), (.prefetched, .unpublishable):
      return true
    case (.prefetched, .awaitingClaim), (.prefetched, .kept), (.awaitingClaim, .kept),
      (.kept, .awaitingClaim):
      return true
    // A task that nobody claims is prefetched again. A task that is put back into its queue may need a replacement.
    case (.awaitingClaim, .prefetched), (.awaitingClaim, .publishing), (.awaitingClaim, .settled),
      (.kept, .prefetched), (.kept, .publishing), (.kept, .settled):
      return true
    case (.running, .publishing), (.running, .awaitingRedelivery), (.running, .settled):
      return true
    // A plan may have several publishes. If one before the run is refused, the task runs as it is.
    case (.publishing, .publishing), (.publishing, .prefetched), (.publishing, .unpublishable),
      (.publishing, .awaitingRedelivery), (.publishing, .settled):
      return true
    case (.unpublishable, .awaitingRedelivery), (.unpublishable, .settled):
      return true
    // Each state from which a plan can reach its last step leads to `reporting` if a publisher waits for the task.
    case (.prefetched, .reporting), (.running, .reporting), (.publishing, .reporting),
      (.awaitingRedelivery, .reporting):
      return true
    case (.reporting, .awaitingRedelivery), (.reporting, .settled):
      return true
    // The redelivery resumes the plan where the closed channel has interrupted it.
    case (.awaitingRedelivery, .publishing), (.awaitingRedelivery, .unpublishable),
      (.awaitingRedelivery, .settled):
      return true
    default:
      return false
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
    switch (self, next) {
    case (.unacked, .ackedAtStart), (.unacked, .orphaned):
      return true
    case (.orphaned, .unacked), (.orphaned, .queueDeleted):
      return true
    default:
      return false
    }
  }
}
