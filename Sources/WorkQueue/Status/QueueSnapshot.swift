package import AMQP

/// The result of counting the tasks of one queue.
///
/// A snapshot has a `status` if the tasks were counted, an `error` if they could not be counted, and neither if the
/// queue does not exist.
package struct QueueSnapshot: Equatable, Sendable {
  package let member: QueueFamily.Member
  package let status: Queue.Status?
  /// Why the tasks of an existing queue cannot be counted at present.
  package private(set) var error: AMQPError?
  /// Whether the user lacks the permission for a retry, delay or failed queue whose name is only a guess.
  ///
  /// Such a queue need not exist, because RabbitMQ 4.3 refuses the passive declare either way (`ForbiddenQueueTests`).
  package private(set) var isRefusedGuess: Bool = false

  package var isMissing: Bool { status == nil && error == nil }
  package var hasConsumers: Bool { (status?.consumerCount ?? 0) > 0 }

  /// Whether the queue may have tasks, including unacked tasks that a consumer such as a `QueueBrowser` holds.
  package var mayHoldTasks: Bool { error != nil || hasConsumers || (status?.readyCount ?? 0) > 0 }
}

/// The snapshots of the queues of one `QueueFamily`.
package struct FamilySnapshot: Equatable, Sendable {
  /// The snapshot of the work queue, which may be missing.
  package let work: QueueSnapshot
  /// The snapshots of the retry, delay and failed queues that are known to exist, in this order.
  package var related: [QueueSnapshot]

  package init(work: QueueSnapshot, related: [QueueSnapshot] = []) {
    assert(work.member.role == .work, "a family is read with its work queue")
    self.work = work
    self.related = related
  }

  package var workQueue: String { work.member.name }
  package var all: [QueueSnapshot] { [work] + related }

  /// The work queue with the related queues that exist.
  var family: QueueFamily { QueueFamily(workQueue: workQueue, relatedNames: related.map(\.member.name)) }

  /// Returns the number of ready tasks in the queues that have a role.
  package func readyCount(of role: QueueFamily.Role) -> Int {
    all.filter { $0.member.role == role }.reduce(0) { $0 + Int($1.status?.readyCount ?? 0) }
  }
}
