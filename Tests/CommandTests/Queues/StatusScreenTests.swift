import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue
@testable import workq

/// Returns an estimator that has sampled these ready counts of a queue, two seconds apart.
private func history(_ readyCounts: [UInt32]) -> RateEstimator {
  var history = RateEstimator()
  for (index, count) in readyCounts.enumerated() {
    history.addSample(count, at: .seconds(index * 2))
  }
  return history
}

@Suite(.units) struct StatusScreenTests {
  private func snapshot(
    _ name: String, _ role: QueueFamily.Role, _ readyCount: UInt32?, _ consumers: UInt32 = 0,
    delay: Duration? = nil
  ) -> QueueSnapshot {
    QueueSnapshot(
      member: QueueFamily.Member(name: name, role: role, delay: delay),
      status: readyCount.map { Queue.Status(name: name, readyCount: $0, consumerCount: consumers) })
  }

  private func screen(connectionWarning: String? = nil) -> StatusScreen {
    StatusScreen(
      location: "host:5672/", timeText: "20:15:03", interval: .seconds(2),
      snapshots: [
        snapshot("task_queue", .work, 1240),
        snapshot("task_queue.retry.10000ms", .retry, 12, delay: .seconds(10)),
        snapshot("task_queue.failed", .failed, 3), snapshot("gone", .work, nil),
      ],
      histories: [
        "task_queue": history([1000, 1080, 1160, 1240, 1320, 1400]),
        "task_queue.retry.10000ms": history([12, 12, 12, 12, 12, 12]),
        "task_queue.failed": history([0, 0, 0, 1, 2, 3]),
      ],
      connectionWarning: connectionWarning)
  }

  @Test func `a long name costs the empty columns first`() {
    let name = "production-images-resize-high"
    var screen = screen()
    let family = FamilySnapshot(work: snapshot(name, .work, 5, 2))
    screen.summaries = [QueueSummary(snapshots: family, replies: [], knowsRegistry: true)]
    let rows = screen.lines(columns: 70, rows: 24)[2...3].map { $0.text.replacing(#/ +/#, with: " ") }
    #expect(rows == ["QUEUE WAITING RUNNING PARKED CONSUMERS", "\(name) 5 ? 0 2"])
  }

  @Test func `the status screen lists each queue with its retry and failed queues, and notes`() {
    let lines = screen().lines(columns: 80, rows: 24)
    #expect(
      lines.map(\.text) == [
        "host:5672/  20:15:03, every 2 s, Ctrl-C ends",
        "",
        "QUEUE              WAITING  CHANGE  CONSUMERS",
        "task_queue           1,240   +40/s          0",
        "  retried in 10 s       12     0/s",
        "  failed                 3  +0.3/s",
        "gone               missing",
        "",
        "'task_queue' has no consumers",
        "3 tasks are parked (to see why: workq failed task_queue)",
        "",
        "not counted: running tasks (see workq ps), and delayed tasks without --delay",
      ])
    #expect(lines[0].style == .title)
    #expect(lines[8].style == .warning)
    #expect(lines[11].style == .plain)
    #expect(lines[3].style == .plain)
  }

  @Test func `the status screen shows a connection error before other notes`() {
    let lines = screen(connectionWarning: "connection lost: x; reconnecting in 1 s")
      .lines(columns: 80, rows: 24)
    #expect(
      lines[8] == ScreenLine(text: "connection lost: x; reconnecting in 1 s", style: .warning))
  }

  @Test func `the status screen fits terminals of every width and height`() {
    let widths = (1...80).flatMap { columns in [5, 24].map { (columns, $0) } }
    let heights = (1...14).flatMap { rows in [1, 40].map { ($0, rows) } }
    for (columns, rows) in widths + heights {
      let lines = screen(connectionWarning: "trouble").lines(columns: columns, rows: rows)
      #expect(lines.count <= rows)
      #expect(lines.allSatisfy { $0.text.count <= columns })
    }
  }

  @Test func `a narrow status screen drops columns, and then shortens names`() {
    func table(_ columns: Int) -> String { screen().lines(columns: columns, rows: 24)[3].text }
    #expect(table(50) == "task_queue           1,240   +40/s          0")
    #expect(table(40) == "task_queue           1,240   +40/s")
    #expect(table(22) == "task_queue       1,240")
  }

  @Test func `a short status screen drops the footer, then blank lines, all notes but one, then queues`() {
    func texts(_ rows: Int) -> [String] { screen().lines(columns: 80, rows: rows).map(\.text) }
    #expect(texts(11).count == 10)
    #expect(!texts(11).contains { $0.hasPrefix("not counted") })
    #expect(texts(8).count == 8)
    #expect(!texts(8).contains(""))
    #expect(texts(8)[1].hasPrefix("QUEUE"))
    #expect(texts(7).count == 7)
    #expect(texts(7)[6].hasPrefix("'task_queue' has no"))
    #expect(texts(5)[3] == "… and 3 more")
  }
}

@Suite(.units) struct HistoryTests {
  private func history(_ readyCounts: [Int], every step: Double = 1) -> RateEstimator {
    var history = RateEstimator()
    for (index, count) in readyCounts.enumerated() {
      history.addSample(UInt32(count), at: .seconds(Double(index) * step))
    }
    return history
  }

  @Test func `computes the rate from at least two samples, over the last 10 s`() {
    #expect(RateEstimator().ratePerSecond == nil)
    #expect(history([5]).ratePerSecond == nil)
    #expect(history([0, 40]).ratePerSecond == 40)
    #expect(history([100, 90, 80]).ratePerSecond == -10)
    // Only the last 10 s count, so the first sample and the 30 idle seconds after it are ignored.
    #expect(history([9999] + Array(repeating: 0, count: 30) + (1...10).map { $0 * 3 }).ratePerSecond == 3)
    // If the samples are more than 10 s apart, the last two samples count.
    #expect(history([0, 0, 600], every: 60).ratePerSecond == 10)
  }
}
