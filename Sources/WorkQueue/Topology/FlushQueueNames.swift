internal import AMQP

/// The names that a `DefinitionFlush` tries for its quorum queue.
///
/// The names come from a small fixed set. They cannot be random, because each new name of a quorum queue takes Erlang
/// atoms that the broker never frees. One name is not enough, because clients that flush at the same time each need
/// their own queue.
struct FlushQueueNames {
  /// The patterns of a name, in the order in which they are tried while the user lacks the permission to configure
  /// them.
  private enum NamePattern: Int {
    case shared
    /// A worker's permission for its retry queues covers this pattern.
    case retryQueue
    /// The permission for the retry queues of workq 1.0, which have no unit in their names, covers this pattern.
    case legacyRetryQueue
  }

  /// The number of flushes that can run at the same time in a virtual host.
  static let nameCount: Int = 16

  private let relatedNames: RelatedQueueNames
  private var number: Int
  private var remainingNameCount: Int = nameCount - 1
  private var pattern: NamePattern = .shared

  init(workQueue: String, firstNumber: Int = .random(in: 0..<nameCount)) {
    relatedNames = RelatedQueueNames(of: workQueue)
    number = firstNumber
  }

  /// The name to try now.
  var current: String {
    switch pattern {
    case .shared: "workq.flush.\(number)"
    case .retryQueue: relatedNames.flushQueue(number: number)
    case .legacyRetryQueue: relatedNames.legacyFlushQueue(number: number)
    }
  }

  /// Moves on to a name that the broker may accept although declaring `current` has failed.
  ///
  /// - Returns: Whether there is such a name.
  mutating func advance(after error: AMQPError) -> Bool {
    if error.kind == .accessRefused, let nextPattern = NamePattern(rawValue: pattern.rawValue + 1) {
      pattern = nextPattern
      return true
    }
    // Another client has the queue (406), or is deleting the queue (404, 541).
    let isCollision = error.mismatch != nil || error.kind == .notFound || error.reason == .internalError
    guard isCollision, remainingNameCount > 0 else { return false }
    remainingNameCount -= 1
    number = (number + 1) % Self.nameCount
    return true
  }
}
