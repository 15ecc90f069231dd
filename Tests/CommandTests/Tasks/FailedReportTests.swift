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
        "    1  exit status 2  2023-11-14T22:13:20Z  2023-11-14T22:13:20Z",
        "    1    'cat.jpg': no such file",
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
      #"{"attempt":0,"body":"cat.jpg","error_line":"no such file","stderr":"warning\nno such file\n""#
    #expect(
      report().jsonObjects(failedQueue: "q.failed").map(\.serialized) == [
        #"{"error":"exit status 2","exit_status":2,"first_time":"2023-11-14T22:13:20Z","#
          + #""last_time":"2023-11-14T22:13:20Z","queue":"q.failed","sample":\#(sample)},"#
          + #""samples":[\#(sample),"tasks":1}],"tasks":1}"#
      ])
  }

  @Test(arguments: [("mail", "           1    'cat"), (String(repeating: "q", count: 30), "    1    'cat")])
  func `counts stand in their column, unless the queue's name is long`(queue: String, start: String) {
    #expect(FailureSummary.lines([(queue, report())], showsQueues: true, width: 80)[2].hasPrefix(start))
  }

  private func summary(stderr: [String], firstErrors: [String]? = nil) -> FailureSummary {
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
    return summary
  }

  /// Returns the lines below the only reason, without their indentation.
  private func sampleLines(stderr: [String], firstErrors: [String]? = nil) -> [String] {
    let lines = FailureSummary.lines([("q", summary(stderr: stderr, firstErrors: firstErrors))], width: 80)
    return lines.dropFirst(2).map { String($0.drop { $0 == " " }.replacing("    ", with: " ")) }
  }

  @Test func `shows each different last line of stderr once, with its latest task`() {
    #expect(
      sampleLines(stderr: ["no room", "bad header", "no room", "no room", "too large"])
        == ["3 '3.jpg': no room", "1 '4.jpg': too large", "1 '1.jpg': bad header"])
  }

  @Test func `a first task that is named in its error by chance gets no line of its own`() {
    #expect(sampleLines(stderr: ["needs 0.jpg", "needs 0.jpg"]) == ["2 '1.jpg': needs 0.jpg"])
  }

  @Test func `counts the tasks beyond five causes`() {
    #expect(
      sampleLines(stderr: ["a", "a", "b", "c", "d", "e", "f", "g"]) == [
        "2 '1.jpg': a", "1 '7.jpg': g", "1 '6.jpg': f", "1 '5.jpg': e", "1 '4.jpg': d",
        "2 with other errors (to see all, add --list)",
      ])
  }

  @Test func `a frequent cause is found in full if it comes last, or is spread thinly`() {
    let noise = (100..<999).flatMap { ["code \($0)", "code \($0)"] + ($0 % 300 == 0 ? ["rare"] : []) }
    let lines = sampleLines(stderr: noise + Array(repeating: "late", count: 4))
    #expect(lines.prefix(2) == ["4 '1804.jpg': late", "3 '1604.jpg': rare"])
  }

  @Test func `in JSON, the sample is the latest task, and the samples begin with the most frequent cause`()
    throws
  {
    let json = try #require(summary(stderr: ["a", "a", "b"]).jsonObjects(failedQueue: "q.failed").first)
    #expect(json.serialized.matches(of: /"body":"(.)/).map(\.1) == ["2", "1", "2"])
    #expect(json.serialized.matches(of: /"tasks":(.)/).map(\.1) == ["2", "1", "3"])
  }

  @Test func `different first errors do not crowd out another last line`() {
    #expect(
      sampleLines(stderr: ["no room", "exists", "exists", "exists"], firstErrors: ["a", "b", "c", "d"]) == [
        "3 '3.jpg': exists", "first attempt: d", "another task's first attempt: b",
        "another task's first attempt: c", "1 '0.jpg': no room", "first attempt: a",
      ])
  }

  @Test func `an error that does not fit loses its timestamp and its id before its words`() {
    let error =
      "2027-01-09 15:15:13,007 ERROR 1213 deadlock in 123e4567-e89b-12d3-a456-426614174000, giving up"
    #expect(sampleLines(stderr: [error]) == ["1 '0.jpg': … ERROR 1213 deadlock in …, giving up"])
  }

  @Test func `first errors of the last error's cause need no further line and no hint`() {
    let stderr = (100...106).map { "15:15:14 code \($0 == 106 ? 105 : $0)" }
    let firstErrors = stderr.map { "exit status 2: " + $0.replacing(":14", with: ":13") }
    let lines = sampleLines(stderr: stderr, firstErrors: firstErrors)
    #expect(
      lines.filter { $0.contains("first") }.map { $0.prefix(13) }
        == Array(repeating: "first attempt", count: 5))
  }

  @Test func `first errors of one cause take one line`() {
    #expect(
      sampleLines(stderr: ["exists", "exists"], firstErrors: ["15:15:13 0.jpg: bad", "15:15:14 1.jpg: bad"])
        == ["2 '1.jpg': exists", "first attempt: 15:15:14 1.jpg: bad"])
  }

  @Test func `a first error that no sample has gets its hint beside that of other last lines`() {
    let firstErrors = ["quota"] + Array(repeating: "db", count: 5)
    #expect(
      sampleLines(stderr: ["a", "b", "c", "d", "e", "f"], firstErrors: firstErrors).suffix(2) == [
        "1 with other errors (to see all, add --list)", "and other first errors (see peek q.failed -c all)",
      ])
  }

  @Test func `the fourth different first error gets its hint if the samples have the other three`() {
    let firstErrors = ["a", "b", "c", "quota", "a", "b", "c"]
    let lines = sampleLines(stderr: firstErrors.map { _ in "exists" }, firstErrors: firstErrors)
    #expect(lines.last == "and other first errors (see peek q.failed -c all)")
  }

  @Test(arguments: [["a", "b", "c", "d", "e", "f"], ["a", "a", "b", "c", "d", "e"]])
  func `there is no hint to peek if the samples have all first errors`(stderr: [String]) {
    let lines = sampleLines(stderr: stderr, firstErrors: ["quota", "db", "quota", "db", "db", "db"])
    #expect(lines.contains("first attempt: quota"))
    #expect(lines.filter { $0.contains("peek") } == [])
  }

  @Test func `a first error is escaped, and keeps its end at a narrow terminal`() throws {
    let firstError = "\u{1b}[2J\n\(String(repeating: "x", count: 200)) end"
    let line = try #require(sampleLines(stderr: ["exists"], firstErrors: [firstError]).last)
    #expect(line.wholeMatch(of: #/first attempt: \\x1b\[2J\\nx+…x+ end/#) != nil, "\(line)")
  }
}
