internal import AMQP

/// Finds out by passive declares which queues of some families exist; it does no I/O.
///
/// The broker logs an error for each missing queue. So the retry queues whose names are only guesses are declared in the
/// order of their delays, up to the first delay that has no queue. The owner declares the `remainingNames`, and records
/// the responses, until no name remains.
struct QueueDiscovery {
  let families: [QueueFamily]
  private(set) var responses: [String: QueueResponse] = [:]

  var remainingNames: [String] { families.flatMap(candidates).map(\.name).filter { responses[$0] == nil } }

  mutating func record(_ response: QueueResponse, for name: String) { responses[name] = response }

  /// Returns the queues of a family that are worth a passive declare, according to the responses so far.
  func candidates(in family: QueueFamily) -> [QueueFamily.Member] {
    var members: [QueueFamily.Member] = family.members
    for retryQueues in family.retryQueuesByDelay {
      members += retryQueues
      guard retryQueues.contains(where: wasFound) else { break }
    }
    return Set(members).sorted()
  }

  /// Returns whether the response shows that a queue exists, even if it is unavailable; a refusal does not show that.
  func wasFound(_ member: QueueFamily.Member) -> Bool {
    switch responses[member.name] {
    case nil: false
    case .success: true
    case .failure(let error): ![.notFound, .accessRefused].contains(error.kind) && !error.isCausedByRequest
    }
  }
}
