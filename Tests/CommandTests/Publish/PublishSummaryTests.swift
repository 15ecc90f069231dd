import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct PublishSummaryTests {
  private func failure(isBatch: Bool = true, _ change: (inout PublishTally) -> Void) -> Failure? {
    var tally = PublishTally()
    change(&tally)
    return tally.failure(at: "h:1/v", isBatch: isBatch)
  }

  private let lost = AMQPError(
    .connectionLost, operation: "read from the broker", detail: "the broker closed the connection")

  @Test func `reports no failure when all tasks are published or spooled`() {
    for path in [\PublishTally.publishedCount, \PublishTally.spooledCount] {
      let found = failure { $0[keyPath: path] = 3 }
      #expect(found == nil)
    }
  }

  @Test func `the exit status is 3 for a partly published batch, otherwise that of the first failure`() {
    let refuse: (inout PublishTally) -> Void = {
      $0.recordFailure(
        recordNumber: 2, error: .broker(AMQPError(.invalidMessage, operation: "publish", detail: "full")))
    }
    let refused = failure(refuse)
    #expect(refused?.status == .dataError)
    #expect(refused?.message == "h:1/v: 0 published, 1 not: record 2 (full)")
    let partly = failure {
      $0.publishedCount = 7
      refuse(&$0)
    }
    #expect(partly?.status == .partiallyPublished)
    #expect(partly?.message == "h:1/v: 7 published, 1 not: record 2 (full)")
    for (kind, status) in [(.notFound, .configuration), (.timedOut, .temporaryFailure)]
      as [(AMQPError.Kind, workq.ExitStatus)]
    {
      let found = failure {
        $0.recordFailure(recordNumber: 1, error: .broker(AMQPError(kind, operation: "publish", detail: "so")))
      }
      #expect(found?.status == status)
    }
  }

  @Test func `the summary names the cause, the remedy and the first record that was not read`() {
    let aborted = failure {
      $0.abortError = .broker(lost)
      $0.recordFailure(
        recordNumber: 1, error: .broker(AMQPError(.connectionLost, operation: "publish", detail: "gone")))
      $0.firstUnreadRecordNumber = 2
    }
    #expect(aborted?.status == .unavailable)
    #expect(
      aborted?.message == """
        h:1/v: 0 published, 1 not: cannot read from the broker: the broker closed the connection (try \
        again later): record 1 (gone): the input was not read from record 2 on
        """)
    let single = failure(isBatch: false) { $0.abortError = .broker(lost) }
    #expect(single?.status == .unavailable)
  }

  @Test func `the advice for a missing exchange differs from that for a missing queue`() {
    let exchange = Failure(
      AMQPError(.notFound, operation: "publish", detail: "NOT_FOUND - no exchange 'x'"), at: "h")
    #expect(exchange.message.contains("check the exchange's name"))
    #expect(!exchange.message.contains("declare"))
    let queue = Failure(
      AMQPError(.notFound, operation: "publish to queue 'q'", detail: "it does not exist"), at: "h")
    #expect(queue.message.contains("to create a queue, use 'workq declare'"))
  }
}
