import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct FlushQueueNamesTests {
  private let taken = AMQPError(
    replyCode: 406,
    replyText: "PRECONDITION_FAILED - inequivalent arg 'x-expires' for queue 'workq.flush.3' in vhost '/'",
    operation: ""
  )
  private let forbidden = AMQPError(
    replyCode: 403, replyText: "ACCESS_REFUSED - access to queue 'workq.flush.3' refused", operation: "")

  @Test func `tries each name of a fixed set once while other clients have them`() {
    let crash = AMQPError(replyCode: 541, replyText: "INTERNAL_ERROR", operation: "")
    for collision in [taken, crash] {
      var names = FlushQueueNames(workQueue: "mail", firstNumber: 3)
      var tried = [names.current]
      while names.advance(after: collision) { tried.append(names.current) }
      #expect(tried.sorted() == (0..<16).map { "workq.flush.\($0)" }.sorted())
    }
  }

  @Test func `falls back to a name that the permission for retry queues covers, and is no retry queue`() {
    var names = FlushQueueNames(workQueue: "mail", firstNumber: 3)
    expect(names.advance(after: forbidden), equals: true)
    #expect(names.current == "mail.retry.03ms")
    #expect(DelayQueue(name: names.current) == nil)
    expect(names.advance(after: forbidden), equals: false)
  }

  @Test func `tries no other name when the broker has no quorum queues or no room for a queue`() {
    let errors = [
      AMQPError(replyCode: 540, replyText: "NOT_IMPLEMENTED - quorum queues", operation: ""),
      AMQPError(
        replyCode: 406, replyText: "PRECONDITION_FAILED - cannot declare queue 'x': queue limit is reached",
        operation: ""),
    ]
    for error in errors {
      var names = FlushQueueNames(workQueue: "mail")
      expect(names.advance(after: error), equals: false)
    }
  }
}
