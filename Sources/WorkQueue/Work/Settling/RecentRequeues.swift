internal import SystemSupport

/// The tasks that a worker has just requeued or replaced, and that may still be on their way back into their queue.
struct RecentRequeues {
  /// How long the broker may take until it counts a requeued task as ready, or redelivers it.
  private static let latency: Duration = .seconds(1)
  private static let maxIDCount: Int = 10_000

  /// Until when such a task may be missing from its queue's ready count.
  private(set) var deadline: Instant = .past
  private var messageIDs: Set<String> = []

  /// Records a requeue; without a `messageID`, only the deadline moves.
  mutating func record(messageID: String?, at now: Instant) {
    if now >= deadline || messageIDs.count >= Self.maxIDCount { messageIDs = [] }
    if let messageID { messageIDs.insert(messageID) }
    deadline = now + Self.latency
  }

  func contains(messageID: String?, at now: Instant) -> Bool {
    now < deadline && messageID.map(messageIDs.contains) == true
  }
}
