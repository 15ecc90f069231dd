import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct PublishTallyTests {
  private let full = AMQPError(.invalidMessage, operation: "publish", detail: "full")

  private func tally(_ failures: [(Int, AMQPError)]) -> PublishTally {
    var tally = PublishTally()
    for (number, failure) in failures { tally.recordFailure(recordNumber: number, error: .broker(failure)) }
    return tally
  }

  @Test(arguments: [
    ([1], "record 1"), ([1, 2], "records 1-2"), ([2, 5, 6, 7], "records 2, 5-7"),
    ([3, 1, 2], "records 1-2, 3"), (Array(1...1000), "records 1-1000"),
    (Array(stride(from: 1, to: 25, by: 2)), "records 1, 3, 5, 7, 9, 11, 13, 15, 17, 19 and 2 more"),
  ])
  func `lists record numbers as ranges, and truncates a long list`(numbers: [Int], ranges: String) {
    let tally = tally(numbers.map { ($0, full) })
    #expect(tally.failureSummary == "\(ranges) (full)")
    #expect(tally.failedCount == numbers.count)
  }

  @Test func `lists failed records by reason`() {
    let tally = tally([
      (1, full), (2, AMQPError(.invalidMessage, operation: "publish", detail: "bad")), (3, full),
    ])
    #expect(tally.failureSummary == "records 1, 3 (full); record 2 (bad)")
    #expect(tally.firstError == .broker(full))
  }

  @Test func `lists ten reasons, and counts the failures with other reasons`() {
    let tally = tally(
      (1...13).map { ($0, AMQPError(.invalidMessage, operation: "publish", detail: "reason \($0)")) })
    #expect(tally.failureSummary.hasSuffix("record 10 (reason 10); 3 more for other reasons"))
    #expect(tally.failedCount == 13)
  }

  @Test func `reports the first unreadable input`() {
    var tally = PublishTally()
    tally.recordReadFailure(
      of: .standardInput, error: InputError(kind: .unreadable, operation: "read stdin", detail: "it broke"))
    tally.recordReadFailure(
      of: .file("a"), error: InputError(kind: .unreadable, operation: "read 'a'", detail: "gone"))
    #expect(tally.readFailure?.message == "cannot read stdin: it broke")
    #expect(tally.readFailure?.status == .ioError)
  }
}
