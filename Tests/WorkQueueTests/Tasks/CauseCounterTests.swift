import TestSupport
import Testing

@testable import WorkQueue

/// Which errors are one cause, by their `ErrorPattern`.
@Suite(.units) struct CauseCounterTests {
  private func taskCounts(_ failures: [(body: String, error: String)]) -> [Int] {
    var counter = CauseCounter()
    let ids = Set(failures.map { counter.add(ErrorPattern(of: $0.error), ofTask: Array($0.body.utf8)).id })
    return ids.map(counter.taskCount).filter { $0 > 0 }.sorted()
  }

  private func countCauses(_ failures: [(body: String, error: String)]) -> Int { taskCounts(failures).count }

  @Test(arguments: [
    ["2027-01-09 15:15:13 import[20417]: locked", "2027-01-10 00:00:01 import[7004]: locked"],
    ["2027-01-09 15:15:13,007 ERROR locked", "2027-01-09 15:15:14,950 ERROR locked"],
    ["2027-01-09T15:15:13Z locked", "2027-02-01T09:00:00.5+01:00 locked"],
    ["[2027-01-09T15:15:13+01:00] locked", "[2027-07-09T15:15:13+02:00] locked"],
    ["Jan  9 23:59:59 locked", "Feb 10 00:00:01 locked"],
    ["Sat Jan  9 23:59:59 UTC 2027: locked", "Sun Jan 10 00:00:01 UTC 2027: locked"],
    ["Sat, 9 Jan 2027 23:59:59 locked", "Sun, 10 Jan 2027 00:00:01 locked"],
    ["[31/Jan/2027:23:59:59 +0000] locked", "[01/Feb/2027:00:00:01 +0000] locked"],
    ["09.01.2027 23:59 locked", "10.01.2027 00:01 locked"],
    ["1/9/27 11:59:59 PM locked", "1/10/27 12:00:01 AM locked"],
    ["1736435713.12 locked", "1736435714.7 locked"],
    ["failed after 12 ms", "failed after 7ms", "failed after 1.5 seconds", "failed after 1m30.5s"],
    ["only 90 MB (3%) left", "only 1,024 bytes (0%) left"],
    ["no order 1000", "no order 4711815", "no order 12,345"],
    ["read 10.0.0.1:54321: reset", "read 10.0.0.1:4711: reset"],
    ["commit 3fa9c1d is gone", "commit BADCAFE is gone", "commit 0x7f3a is gone"],
    ["id 123e4567-e89b-12d3-a456-426614174000 failed", "id 0f8fad5b-1234-4690-beef-70867728950e failed"],
  ])
  func `errors that differ in times, measures and ids are one cause`(errors: [String]) {
    #expect(countCauses(errors.map { ("task", $0) }) == 1)
  }

  @Test(arguments: [
    ["error 503 from server", "error 401 from server"], ["15:15:13 503", "15:15:13 401"],
    ["503 2027-01-09 15:15:13", "401 2027-01-09 15:15:13"], ["after 7 ms: 503", "after 7 ms: 401"],
    ["10.0.0.1 is down", "10.0.0.2 is down"], ["needs 1.2.3", "needs 1.2.4"],
    ["job.py:12:34", "job.py:56:34"],
    ["expected ')'", "expected ';'"], ["1000 нет 2000", "1000 да 2000"], ["", "12345", "locked"],
  ])
  func `errors that differ in a code or a word are different causes`(errors: [String]) {
    #expect(countCauses(errors.map { ("task", $0) }) == errors.count)
  }

  @Test(arguments: [
    ("a b.csv\n", "a b.csv: bad"), ("/in/a.csv", "/in/a.csv: bad"), ("/in/a.csv", "a.csv: bad"),
    ("http://shop/item7", "item7: bad"), ("7", "7: bad"), ("größe", "größe: bad"),
    (#"{"id": 7, "file": "in\/\u00e4.csv"}"#, "7 ä.csv: bad"), ("x", "1000: bad"),
  ])
  func `the task's body, file name and fields do not make a cause`(body: String, error: String) {
    #expect(countCauses([("other", "other: bad"), (body, error)]) == 1)
  }

  @Test func `the task's text counts only as whole words, in any quotation marks`() {
    #expect(countCauses([("5", "error 503"), ("4", "error 403")]) == 2)
    #expect(countCauses([("до", "нет дома"), ("те", "нет тема")]) == 2)
    #expect(countCauses([("ä", "no ‘ä’ or «ä»"), ("b", "no ‘b’ or «b»")]) == 1)
  }

  @Test(arguments: [false, true])
  func `an error counts with its equals, even if the task's text is in it by chance`(isReversed: Bool) {
    let failures = [
      ("404", "error 404"), ("503", "error 503"), ("503", "error 503"), ("a", "error 404"),
      ("b", "error 503"),
    ]
    #expect(taskCounts(isReversed ? failures.reversed() : failures) == [2, 3])
  }
}
