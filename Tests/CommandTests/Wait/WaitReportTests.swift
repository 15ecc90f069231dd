import SystemSupport
import TestSupport
import Testing

@testable import workq

@Suite(.units) struct WaitReportTests {
  @Test func `estimates the time left from the rate since the most tasks were left`() {
    let report = WaitReport(output: OutputSettings())
    let counts = [(minute: 0, left: 4), (10, 10), (40, 10), (70, 8), (130, 2)]
    let estimates = counts.map { minute, left in
      report.estimateTimeLeft(remainingCount: left, at: .past + .seconds(60 * minute))?.formatted
    }
    #expect(estimates == [nil, nil, nil, "4 h", "30 min"])
  }
}
