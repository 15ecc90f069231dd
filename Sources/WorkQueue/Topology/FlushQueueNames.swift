internal import AMQP

/// The names that a `DefinitionFlush` tries for its quorum queue.
///
/// The names come from a small fixed set. They cannot be random, because each new name of a quorum queue takes Erlang
/// atoms that the broker never frees. One name is not enough, because clients that flush at the same time each need
/// their own queue.
struct FlushQueueNames {
  /// The number of flushes that can run at the same time in a virtual host.
  static let nameCount: Int = 16

  private let relatedNames: RelatedQueueNames
  private var number: Int
  private var remainingNameCount: Int = nameCount - 1
  /// Whether the user may not configure the shared names, so that those of the permission for retry queues are tried.
  private var areSharedNamesRefused: Bool = false

  init(workQueue: String, firstNumber: Int = .random(in: 0..<nameCount)) {
    relatedNames = RelatedQueueNames(of: workQueue)
    number = firstNumber
  }

  /// The name to try now.
  var current: String {
    areSharedNamesRefused ? relatedNames.flushQueue(number: number) : "workq.flush.\(number)"
  }

  /// Moves on to a name that the broker may accept although declaring `current` has failed.
  ///
  /// - Returns: Whether there is such a name.
  mutating func advance(after error: AMQPError) -> Bool {
    if error.kind == .accessRefused, !areSharedNamesRefused {
      areSharedNamesRefused = true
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
