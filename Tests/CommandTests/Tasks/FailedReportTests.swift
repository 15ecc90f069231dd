import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct FailedReportTests {
  private func report(
    in queue: QueueFamily.Member = QueueFamily.Member(name: "q.failed", role: .failed)
  ) -> FailureSummary {
    var summary = FailureSummary()
    let failed = task(Array("cat.jpg".utf8)) {
      $0.headers = [
        "x-workq-exit-status": .int64(2), "x-workq-last-failure": .timestamp(1_700_000_000),
        "x-workq-stderr": .text("warning\nno such file\n"),
      ]
    }
    summary.add(failed, in: queue)
    return summary
  }

  @Test func `prints a row for a failure reason, with a sample task below it`() {
    #expect(
      FailureSummary.lines([("q", report())], width: nil) == [
        "TASKS  REASON         FIRST                 LAST",
        "    1  exit status 2  2023-11-14T22:13:20Z  2023-11-14T22:13:20Z", "       'cat.jpg': no such file",
      ])
  }

  @Test func `says when a failed task is retried`() {
    let queue = QueueFamily.Member(name: "q.retry.10000ms", role: .retry, delay: .seconds(10))
    #expect(
      FailureSummary.lines([("q", report(in: queue))], width: nil)[1].hasPrefix(
        "    1  exit status 2 (retry within 10 s)  "))
  }

  @Test func `omits the FIRST column when the terminal is narrow`() {
    #expect(FailureSummary.lines([("q", report())], width: 50)[0] == "TASKS  REASON         LAST")
  }

  @Test func `prints a failure reason as a JSON object with its times, number of tasks and a sample`() {
    let sample =
      #"{"attempt":0,"body":"cat.jpg","error_line":"no such file","stderr":"warning\nno such file\n"}"#
    #expect(
      report().jsonObjects(failedQueue: "q.failed").map(\.serialized) == [
        #"{"error":"exit status 2","exit_status":2,"first_time":"2023-11-14T22:13:20Z","#
          + #""last_time":"2023-11-14T22:13:20Z","queue":"q.failed","sample":\#(sample),"samples":[\#(sample)],"#
          + #""tasks":1}"#
      ])
  }

  private func sampleLines(stderr: [String], firstErrors: [String]? = nil) -> [String] {
    var summary = FailureSummary()
    for (time, line) in stderr.enumerated() {
      let failed = task(Array("\(time).jpg".utf8)) {
        $0.headers = [
          "x-workq-exit-status": .int64(2), "x-workq-last-failure": .timestamp(UInt64(time)),
          "x-workq-stderr": .text("reading \(time).jpg\n\(line)\n"),
        ]
        $0.headers?["x-workq-first-error"] = firstErrors.map { .text($0[time]) }
      }
      summary.add(failed, in: QueueFamily.Member(name: "q.failed", role: .failed))
    }
    return FailureSummary.lines([("q", summary)], width: 80).dropFirst(2).map { String($0.dropFirst(7)) }
  }

  @Test func `shows each different last line of stderr once, with its latest task`() {
    #expect(
      sampleLines(stderr: ["no room", "bad header", "no room", "too large", "no room"])
        == ["'4.jpg': no room", "'3.jpg': too large", "'1.jpg': bad header"])
  }

  @Test func `says when there are more than three different last lines`() {
    #expect(
      sampleLines(stderr: ["a", "b", "c", "d"])
        == ["'3.jpg': d", "'2.jpg': c", "'1.jpg': b", "and other messages (to see all, add --list)"])
  }

  @Test func `different first errors do not crowd out another last line`() {
    #expect(
      sampleLines(stderr: ["no room", "exists", "exists", "exists"], firstErrors: ["a", "b", "c", "d"]) == [
        "'3.jpg': exists", "  first attempt: d", "'2.jpg': exists", "  first attempt: c", "'0.jpg': no room",
        "  first attempt: a", "and other first errors (see peek q.failed -c all)",
      ])
  }

  @Test func `a first error that no sample has gets its hint beside that of other last lines`() {
    let lines = sampleLines(stderr: ["a", "b", "c", "d"], firstErrors: ["quota", "db", "db", "db"])
    #expect(
      lines.suffix(2) == [
        "and other messages (to see all, add --list)", "and other first errors (see peek q.failed -c all)",
      ])
  }

  @Test func `the fourth different first error gets its hint if the samples have the other three`() {
    let firstErrors = ["a", "b", "c", "quota", "a", "b", "c"]
    let lines = sampleLines(stderr: firstErrors.map { _ in "exists" }, firstErrors: firstErrors)
    #expect(lines.last == "and other first errors (see peek q.failed -c all)")
  }

  @Test(arguments: [["a", "b", "c", "d"], ["a", "a", "b", "c"]])
  func `there is no hint to peek if the samples have all first errors`(stderr: [String]) {
    let lines = sampleLines(stderr: stderr, firstErrors: ["quota", "db", "quota", "db"])
    #expect(lines.contains("  first attempt: quota"))
    #expect(lines.filter { $0.contains("peek") } == [])
  }

  @Test func `a first error is escaped, and keeps its end at a narrow terminal`() throws {
    let firstError = "\u{1b}[2J\n\(String(repeating: "x", count: 200)) end"
    let line = try #require(sampleLines(stderr: ["exists"], firstErrors: [firstError]).last)
    #expect(line.wholeMatch(of: #/  first attempt: \\x1b\[2J\\nx+…x+ end/#) != nil, "\(line)")
  }
}
