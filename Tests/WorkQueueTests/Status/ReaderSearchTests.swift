import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct ReaderSearchTests {
  private static let retries = "q.retry.1000ms"

  private func makeSearch(relatedNames: [String] = []) -> ReaderSearch {
    ReaderSearch(families: [QueueFamily(workQueue: "q", relatedNames: relatedNames)]) { _ in }
  }

  private func lockedCount(of queue: String) -> QueueRequest {
    .declarePassiveUnlessLocked(queue, lock: RelatedQueueNames.readingLock(for: queue))
  }

  private func ready(_ count: UInt32) -> QueueResponse {
    .success(Queue.Status(name: "", readyCount: count, consumerCount: 0))
  }

  private func refusal(_ kind: AMQPError.Kind) -> QueueResponse {
    .failure(AMQPError(kind, operation: "look for readers", detail: "refused"))
  }

  @Test func `counts the work queue last, because due retries move there`() {
    var search = makeSearch(relatedNames: [Self.retries])
    #expect(search.request == lockedCount(of: Self.retries))
    #expect(search.record(ready(2)) == .zero)
    #expect(search.request == lockedCount(of: "q"))
    #expect(search.record(ready(3)) == .zero)
    #expect(search.request == nil)
    #expect(search.snapshots.flatMap { [$0.readyCount(of: .retry), $0.readyCount(of: .work)] } == [2, 3])
  }

  @Test func `repeats its request after a pause for as long as a reader has the lock`() {
    var search = makeSearch()
    for _ in 1...3 {
      #expect(search.record(refusal(.locked)) > .zero)
      #expect(search.queueWithReader == "q")
      #expect(search.request == lockedCount(of: "q"))
    }
    #expect(search.record(ready(0)) == .zero)
    #expect(search.queueWithReader == nil)
    #expect(search.request == nil)
  }

  @Test func `still counts a queue whose lock the user may not test`() {
    var search = makeSearch()
    #expect(search.record(refusal(.accessRefused)) == .zero)
    #expect(search.request == .declarePassive("q"))
    #expect(search.record(ready(5)) == .zero)
    #expect(search.snapshots.map { $0.readyCount(of: .work) } == [5])
  }

  @Test func `leaves out a related queue that has vanished`() {
    var search = makeSearch(relatedNames: [Self.retries])
    for response in [refusal(.notFound), refusal(.notFound), ready(0)] { _ = search.record(response) }
    #expect(search.request == nil)
    #expect(search.snapshots.map(\.related) == [[]])
  }
}
