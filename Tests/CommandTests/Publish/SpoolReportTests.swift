import AMQP
import TestSupport
import Testing

@testable import workq

@Suite(.units) struct SpoolReportTests {
  @Test func `rejected tasks are numbered by their position in the file that was set aside`() {
    let tooLarge = AMQPError(.invalidMessage, operation: "publish", detail: "too large")
    let unroutable = AMQPError(.unroutable, operation: "publish", detail: "unroutable")
    #expect(SpoolReport.describeRejections([tooLarge]) == "the broker refused 1 task: record 1 (too large)")
    #expect(
      SpoolReport.describeRejections([tooLarge, unroutable, tooLarge])
        == "the broker refused 3 tasks: records 1, 3 (too large); record 2 (unroutable)")
  }
}
