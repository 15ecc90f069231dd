import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct ProcessReportTests {
  private static let path = "/srv/data/incoming/2026-12-24/customers/north-west/beta.csv"

  /// Returns the table of `ps` for one running task.
  private func table(
    width: Int, queue: String = "pictures", change: (inout ControlTaskInfo) -> Void = { _ in }
  ) throws -> [String] {
    var task = ControlTaskInfo()
    task.messageID = "0b5c4a1e-7d55-4d1f-9e0e-0c7b1a8f5b3a"
    task.bodyPrefix = Self.path
    change(&task)
    var reply = ControlReply()
    reply.host = "worker-7.render.example.com"
    reply.pid = 123_456
    reply.tasks = [task]
    var workers = QueueWorkers(queue: queue)
    _ = try workers.handle(.delivered(CommandTests.task([]) { $0 = reply.messages[0].properties }))
    let report = ProcessReport(showsQueues: true, workersByQueue: [workers], title: "title")
    return Array(report.lines(columns: width, rows: 24).map(\.text)[2...3])
  }

  @Test(arguments: [160, 100, 80, 60]) func `shows the end of a path within the terminal`(width: Int) throws {
    let row = try table(width: width) { $0.progress = "40% of the second of three passes" }[1]
    #expect(row.hasPrefix("pictures  0b5c4a1e  "))
    #expect(row.hasSuffix("/beta.csv"))
  }

  @Test func `a narrow terminal first loses the columns that say nothing`() throws {
    try expect(
      table(width: 80)[0].split(separator: " "), equals: ["QUEUE", "TASK", "HOST", "PID", "SINCE", "BODY"])
    try #expect(table(width: 160)[0].contains("ATTEMPT  PROGRESS"))
  }

  @Test func `a narrow terminal loses columns before it shortens the name of a queue`() throws {
    let queue = "production.images.resize-high"
    let row = try table(width: 80, queue: queue)[1]
    #expect(row.hasPrefix("\(queue)  0b5c4a1e  "))
    #expect(row.hasSuffix("/beta.csv"))
  }

  @Test func `an id that is no UUID is never shortened`() throws {
    try #expect(table(width: 100) { $0.messageID = "nightly-import" }[1].contains("  nightly-import  "))
  }
}
