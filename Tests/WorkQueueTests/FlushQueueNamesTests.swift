import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct FlushQueueNamesTests {
  private let taken = AMQPError(
    code: 406, "PRECONDITION_FAILED - inequivalent arg 'x-expires' for queue 'workq.flush.3' in vhost '/'", ""
  )
  private let forbidden = AMQPError(code: 403, "ACCESS_REFUSED - access to queue 'workq.flush.3' refused", "")

  @Test func `tries each name of a fixed set once while other clients have them`() {
    let crash = AMQPError(code: 541, "INTERNAL_ERROR", "")
    for collision in [taken, crash] {
      var names = FlushQueueNames(workQueue: "mail", firstSlot: 3)
      var tried = [names.current]
      while names.advance(after: collision) { tried.append(names.current) }
      #expect(tried.sorted() == (0..<16).map { "workq.flush.\($0)" }.sorted())
    }
  }

  @Test func `falls back to a name that the permission for retry queues covers, and is no retry queue`() {
    var names = FlushQueueNames(workQueue: "mail", firstSlot: 3)
    expect(names.advance(after: forbidden), equals: true)
    #expect(names.current == "mail.retry.03ms")
    #expect(DelayQueue(name: names.current) == nil)
    expect(names.advance(after: forbidden), equals: true)
    #expect(names.current == "mail.retry.03")
    #expect(DelayQueue(legacyName: names.current) == nil)
    expect(names.advance(after: forbidden), equals: false)
  }

  @Test func `tries no other name when the broker has no quorum queues or no room for a queue`() {
    let refusals = [
      AMQPError(code: 540, "NOT_IMPLEMENTED - quorum queues", ""),
      AMQPError(code: 406, "PRECONDITION_FAILED - cannot declare queue 'x': queue limit is reached", ""),
    ]
    for refusal in refusals {
      var names = FlushQueueNames(workQueue: "mail")
      expect(names.advance(after: refusal), equals: false)
    }
  }

  @Test(arguments: [
    "mail", "mail.failed", "mail.retry.10000ms", "mail.retry.10000", "mail.delay.60000ms.2026w48",
  ])
  func `a new queue belongs to the work queue in its name`(name: String) {
    #expect(NewQueueGuard.workQueue(of: name) == "mail")
  }
}
