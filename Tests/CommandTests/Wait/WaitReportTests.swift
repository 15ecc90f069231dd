import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue
@testable import workq

@Suite(.units) struct WaitReportTests {
  @Test func `estimates the time left from the rate since the most tasks were left`() {
    let report = WaitReport(output: OutputSettings())
    let counts = [(minute: 0, left: 4), (10, 10), (40, 10), (70, 8), (130, 2)]
    let estimates = counts.map { minute, left in
      let now = Instant.past + .seconds(60 * minute)
      report.recordPeak(remainingCount: left, at: now)
      return report.estimateTimeLeft(remainingCount: left, at: now)?.formatted
    }
    #expect(estimates == [nil, nil, nil, "4 h", "30 min"])
  }

  @Test(
    arguments: [(0, "left: 2 scheduled"), (1, "left: 1 waiting, 2 scheduled; about 5 s")]
      as [(UInt32, String)])
  func `there is no estimate while only retries are left`(readyCount: UInt32, text: String) {
    let snapshots = zip(
      QueueFamily(workQueue: "q", relatedNames: ["q.retry.1000ms"]).members, [readyCount, 2]
    ).map {
      QueueSnapshot(member: $0, status: Queue.Status(name: $0.name, readyCount: $1, consumerCount: 0))
    }
    let workload = Workload(
      snapshots: FamilySnapshot(work: snapshots[0], related: Array(snapshots.dropFirst())),
      repliesByQueue: [:])
    #expect(WaitReport.progressText(for: [workload], timeLeft: .seconds(5)) == text)
  }
}
