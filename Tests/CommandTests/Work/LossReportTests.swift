import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct LossReportTests {
  @Test
  func `the killed processes of a resident command are reported once, and a parked task needs no warning`() {
    let report = LossReport()
    let parkedTask = HeldTask(task(Array("a".utf8)), from: TaskQueue("q"), at: .now)
    #expect(report.record(.killedBackgroundProcesses(parkedTask)) == nil)
    #expect(report.record(.killedBackgroundProcesses(nil))?.hasPrefix("killed a background process") == true)
    #expect(report.record(.killedBackgroundProcesses(nil)) == nil)
  }

  @Test func `the warning of a delivery limit names each queue once`() {
    let report = LossReport()
    let warnings = ["a", "a", "b", "a", "b"].compactMap {
      report.record(.requeuedNearDeliveryLimit(queue: $0))
    }
    #expect(warnings.map { $0.prefix("a task of 'a'".count) } == ["a task of 'a'", "a task of 'b'"])
  }

  @Test func `the warning of a delivery limit is true of a queue with a dead-letter target`() throws {
    let warning = try #require(
      LossReport().record(.requeuedNearDeliveryLimit(queue: "q")))
    #expect(warning.contains("may be dropped unless the queue has --dead-letter"))
  }
}
