import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct TallyTests {
  private let full = AMQPError(.invalid, "publish", "full")

  private func tally(_ failures: [(Int, AMQPError)]) -> PublishTally {
    var tally = PublishTally()
    for (number, failure) in failures { tally.failed(number, failure) }
    return tally
  }

  @Test(arguments: [
    ([1], "record 1"), ([1, 2], "records 1-2"), ([2, 5, 6, 7], "records 2, 5-7"),
    ([3, 1, 2], "records 1-2, 3"), (Array(1...1000), "records 1-1000"),
    (Array(stride(from: 1, to: 25, by: 2)), "records 1, 3, 5, 7, 9, 11, 13, 15, 17, 19 and 2 more"),
  ])
  func `lists record numbers as ranges, and truncates a long list`(numbers: [Int], ranges: String) {
    let tally = tally(numbers.map { ($0, full) })
    #expect(tally.failures == "\(ranges) (full)")
    #expect(tally.failed == numbers.count)
  }

  @Test func `lists failed records by reason`() {
    let tally = tally([(1, full), (2, AMQPError(.invalid, "publish", "bad")), (3, full)])
    #expect(tally.failures == "records 1, 3 (full); record 2 (bad)")
    #expect(tally.first == full)
  }

  @Test func `lists ten reasons, and counts the failures with other reasons`() {
    let tally = tally((1...13).map { ($0, AMQPError(.invalid, "publish", "reason \($0)")) })
    #expect(tally.failures.hasSuffix("record 10 (reason 10); 3 more for other reasons"))
    #expect(tally.failed == 13)
  }

  @Test func `reports the first unreadable input`() {
    var tally = PublishTally()
    tally.unreadable(.standardInput, AMQPError(.badFile, "read stdin", "it broke"))
    tally.unreadable(.file("a"), AMQPError(.badFile, "read 'a'", "gone"))
    #expect(tally.unreadable?.message == "cannot read stdin: it broke")
    #expect(tally.unreadable?.status == .ioError)
  }
}

@Suite(.units) struct PublishSummaryTests {
  private func failure(isBatch: Bool = true, _ change: (inout PublishTally) -> Void) -> Failure? {
    var tally = PublishTally()
    change(&tally)
    return tally.failure(at: "h:1/v", isBatch: isBatch)
  }

  private let lost = AMQPError(.lost, "read from the broker", "the broker closed the connection")

  @Test func `reports no failure when all tasks are published or spooled`() {
    for path in [\PublishTally.published, \PublishTally.spooled] {
      let found = failure { $0[keyPath: path] = 3 }
      #expect(found == nil)
    }
  }

  @Test func `the exit status is 3 for a partly published batch, otherwise that of the first failure`() {
    let refuse: (inout PublishTally) -> Void = { $0.failed(2, AMQPError(.invalid, "publish", "full")) }
    let refused = failure(refuse)
    #expect(refused?.status == .dataError)
    #expect(refused?.message == "h:1/v: 0 published, 1 not: record 2 (full)")
    let partly = failure {
      $0.published = 7
      refuse(&$0)
    }
    #expect(partly?.status == .partial)
    #expect(partly?.message == "h:1/v: 7 published, 1 not: record 2 (full)")
    for (kind, status) in [(.notFound, .configuration), (.timedOut, .temporary)]
      as [(AMQPError.Kind, workq.ExitStatus)]
    {
      let found = failure { $0.failed(1, AMQPError(kind, "publish", "so")) }
      #expect(found?.status == status)
    }
  }

  @Test func `the summary names the cause, the remedy and the first record that was not read`() {
    let ended = failure {
      $0.end = lost
      $0.failed(1, AMQPError(.lost, "publish", "gone"))
      $0.firstUnread = 2
    }
    #expect(ended?.status == .unavailable)
    #expect(
      ended?.message == """
        h:1/v: 0 published, 1 not: cannot read from the broker: the broker closed the connection (try \
        again later): record 1 (gone): the input was not read from record 2 on
        """)
    let single = failure(isBatch: false) { $0.end = lost }
    #expect(single?.status == .unavailable)
  }

  @Test func `the advice for a missing exchange differs from that for a missing queue`() {
    let exchange = Failure(AMQPError(.notFound, "publish", "NOT_FOUND - no exchange 'x'"), at: "h")
    #expect(exchange.message.contains("check the exchange's name"))
    #expect(!exchange.message.contains("declare"))
    let queue = Failure(AMQPError(.notFound, "publish to queue 'q'", "it does not exist"), at: "h")
    #expect(queue.message.contains("to create a queue, use 'workq declare'"))
  }
}

@Suite(.units) struct ProgressTests {
  private func line(_ published: Int, _ read: Int, _ total: Int?, seconds: Double) -> String {
    PublishProgress(totalBytes: total).line(published: published, bytesRead: read, elapsed: .seconds(seconds))
  }

  @Test func `the progress line shows count, rate, percentage and remaining time as far as they are known`() {
    #expect(line(0, 0, nil, seconds: 0) == "0 published")
    #expect(line(12_345, 0, nil, seconds: 2) == "12,345 published, 6,172/s")
    #expect(line(50, 500, 1000, seconds: 10) == "50 published, 5/s, 50 %, 10 s left")
    #expect(line(50, 5, 1000, seconds: 10) == "50 published, 5/s, 0 %")
    #expect(line(50, 2000, 1000, seconds: 10) == "50 published, 5/s, 100 %, 0 s left")
    #expect(line(1, 0, 0, seconds: 0.2) == "1 published")
  }
}

@Suite(.units) struct WorkEventTests {
  @Test func `an event about a task names the queue that it came from`() {
    var options = Worker.Options()
    options.queues = ["first", "second"]
    let report = WorkReport(OutputSettings(), options)
    let job = Job(task([]), from: TaskQueue("second"), at: .now)
    let events: [WorkerEvent] = [
      .started(job), .copiedInVain(job), .replaced(job, starts: 1), .notReplaced(job, reason: ""),
      .unpublishable(job, reason: ""), .unanswered(job, queue: "answers", reason: ""),
      .commandStopped(job, signal: 21), .longTask(job, limit: .zero),
    ]
    for event in events {
      let line = report.object(event)?.line ?? ""
      #expect(line.contains(#""queue":"second""#), "\(line)")
    }
  }
}

@Suite(.units) struct CallInputTests {
  @Test func `a call that has ended is not sent again after a lost connection`() throws {
    var settings = Settings()
    (settings.call.timeout, settings.output.isQuiet) = (.milliseconds(1), true)
    let (input, console) = (settings.publish.input, settings.output.console)
    let template = try TaskTemplate(settings.publish, queue: "q", console)
    var calls = CallInput(
      TaskReader([.record([1])], input, template, console), CallReport(settings, console, queue: "q"))
    guard case .task(let task) = calls.next() else {
      Issue.record("there is no task")
      return
    }
    calls.settled(task, nil)
    calls.disconnected()
    #expect(!task.isGivenUp)
    while calls.counts.all == 0 { _ = calls.checkDeadlines { AMQPError(.lost, "publish", "") } }
    #expect(task.isGivenUp)
  }
}
