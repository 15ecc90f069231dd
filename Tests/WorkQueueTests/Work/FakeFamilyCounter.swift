@testable import AMQP
@testable import WorkQueue

/// A count of a drain's queues whose result the test sets.
final class FakeFamilyCounter: FamilyCounter {
  var result = ProbeResult.counted([])
  private(set) var isCounting = false
  private(set) var searchCount = 0
  /// The work queues of each recount so far.
  private(set) var recounts: [[String]] = []

  func beginSearch(isOffline: Bool) {
    searchCount += 1
    isCounting = true
  }

  func beginRecount(of families: [QueueFamily]) {
    recounts.append(families.map(\.workQueue))
    isCounting = true
  }

  func advance() -> ProbeResult {
    precondition(isCounting, "no count has begun")
    isCounting = result == .pending || result == .awaitingReader
    return result
  }

  func reset() { isCounting = false }
}

extension FamilySnapshot {
  /// Creates the snapshot of a work queue with one retry queue.
  init(_ queue: String = "q", retries: UInt32, ready: UInt32 = 0, consumers: UInt32 = 0) {
    let members = QueueFamily(workQueue: queue, relatedNames: ["\(queue).retry.1000ms"]).members
    let workStatus = Queue.Status(name: queue, readyCount: ready, consumerCount: consumers)
    let retryStatus = Queue.Status(name: members[1].name, readyCount: retries, consumerCount: 0)
    self.init(
      work: QueueSnapshot(member: members[0], status: workStatus),
      related: [QueueSnapshot(member: members[1], status: retryStatus)])
  }
}
