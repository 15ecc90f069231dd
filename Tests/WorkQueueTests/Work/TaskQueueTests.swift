import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct TaskQueueTests {
  /// Returns how many tasks count as lost if the queue is missing after these responses to passive declares.
  private func lostCount(after statuses: (ready: UInt32, consumers: UInt32)...) -> Int? {
    let queue = TaskQueue("q")
    for (ready, consumers) in statuses {
      _ = queue.recordReadyCount(
        from: .success(Queue.Status(name: "q", readyCount: ready, consumerCount: consumers)))
    }
    let event = queue.recordReadyCount(
      from: .failure(AMQPError(.notFound, operation: "declare", detail: "no queue")))
    guard case .queueVanished(_, let taskCount) = event else { return nil }
    return taskCount
  }

  @Test func `a quorum queue that looks empty while the broker deletes it has vanished with its tasks`() {
    #expect(lostCount(after: (3, 0), (0, 0)) == 3)
    #expect(lostCount(after: (3, 0), (0, 0), (2, 0), (0, 0)) == 2)
  }

  @Test func `a queue that was purged, or emptied by a consumer, vanishes without a loss`() {
    #expect(lostCount(after: (3, 0), (0, 0), (0, 0)) == nil)
    #expect(lostCount(after: (3, 0), (0, 1)) == nil)
  }
}
