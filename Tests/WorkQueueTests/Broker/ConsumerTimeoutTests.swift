import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ConsumerTimeoutTests {
  private func error(_ detail: String) -> AMQPError {
    AMQPError(.preconditionFailed, operation: "use", detail: detail)
  }

  @Test func `learns the consumer timeout from the broker's error text`() {
    var timeout = ConsumerTimeout()
    #expect(timeout.warningAge == .seconds(1500))
    let reason = """
      PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 6000 ms. \
      This timeout value can be configured, see consumers doc guide to learn more
      """
    #expect(timeout.learn(from: error(reason)) == .seconds(6))
    #expect(timeout.warningAge == .seconds(5))
  }

  @Test(
    arguments: [
      (300, 10, 1, 1, true, 620), (300, 10, 8, 8, true, 620), (300, 10, 9, 8, true, 930),
      (300, 10, 30, 1, true, 1210), (300, 10, 30, 1, false, 9610), (300, 10, 0, 4, false, 86_400),
      (300, 10, 0, 4, true, 1210), (80_000, 10, 4, 4, false, 86_400),
      (Int64.max / 2, Int64.max / 2, 65_535, 1, true, 86_400),
    ] as [(Int64, Int64, Int, Int, Bool, Int64)])
  func `knows the longest time for which the options allow to hold a task`(
    timeout: Int64, killAfter: Int64, prefetch: Int, jobs: Int, mayReturn: Bool, needed: Int64
  ) {
    let result = ConsumerTimeout.requiredLimit(
      timeout: .seconds(timeout), killAfter: .seconds(killAfter), prefetch: prefetch, concurrency: jobs,
      requeuesPrefetched: mayReturn)
    #expect(result == .seconds(needed))
  }

  @Test func `learns no timeout from other errors`() {
    var timeout = ConsumerTimeout()
    #expect(timeout.learn(from: error("PRECONDITION_FAILED - unknown delivery tag 77")) == nil)
    for value in ["soon", "-1"] {
      #expect(timeout.learn(from: error("acknowledgement: Timeout value used: \(value) ms")) == nil)
    }
    let other = AMQPError(
      .connectionLost, operation: "read", detail: "acknowledgement Timeout value used: 1 ms")
    #expect(timeout.learn(from: other) == nil)
    #expect(timeout.limit == .seconds(1800))
  }
}
