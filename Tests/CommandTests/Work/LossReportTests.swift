import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct LossReportTests {
  @Test func `killed background processes are reported once a minute, with their count and the last task`()
    throws
  {
    var now = Instant.past + .seconds(1000)
    let report = LossReport(runsShellLines: false) { now }
    func kill(after body: String) -> String? {
      report.record(
        .killedBackgroundProcesses(
          HeldTask(task(Array(body.utf8)), from: TaskQueue("q"), at: now), isDone: true))
    }
    let first = try #require(kill(after: "a"))
    #expect(!first.contains("since the last warning"))
    now = now + .seconds(59)
    #expect(kill(after: "b") == nil)
    #expect(kill(after: "c") == nil)
    #expect(report.takeKillWarningIfDue() == nil)

    now = now + .seconds(1)
    let second = try #require(report.takeKillWarningIfDue())
    #expect(second.hasPrefix("[0] c: counted as done"), "\(second)")
    #expect(second.containsWhole("2 times since the last warning"), "\(second)")
    now = now + .seconds(3600)
    #expect(report.takeKillWarningIfDue() == nil)
    #expect(kill(after: "d")?.contains("once since the last warning") == true)
  }

  @Test func `the warning of a delivery limit names each queue once`() {
    let report = LossReport(runsShellLines: false)
    let warnings = ["a", "a", "b", "a", "b"].compactMap {
      report.record(.requeuedNearDeliveryLimit(queue: $0))
    }
    #expect(warnings.map { $0.prefix("a task of 'a'".count) } == ["a task of 'a'", "a task of 'b'"])
  }

  @Test func `the warning of a delivery limit is true of a queue with a dead-letter target`() throws {
    let warning = try #require(
      LossReport(runsShellLines: false).record(.requeuedNearDeliveryLimit(queue: "q")))
    #expect(warning.contains("may be dropped unless the queue has --dead-letter"))
  }
}
