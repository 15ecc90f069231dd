import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ErrorLineTests {
  private static let frame = "\tat com.example.Job.step(Job.java:17)\n"
  private static let footer = "\nNode.js v20.20.2\n"

  /// Returns the headers of a task whose command has written this, in pieces that do not end with its lines.
  private func headers(after stderr: String) -> FieldTable {
    var recorder = StderrRecorder()
    let bytes = Array(stderr.utf8)
    for start in stride(from: 0, to: bytes.count, by: 4096) {
      recorder.append(Array(bytes[start...].prefix(4096)))
    }
    var headers: FieldTable = [TaskHeaders.errorLine: .text("of an earlier attempt")]
    recorder.excerpt.record(in: &headers)
    return headers
  }

  @Test(arguments: [
    ("reading\nno room", "no room"),
    ("no room \r\n\r\n \t\n", "no room"),
    ("10%\r20%\rno room\n", "no room"),
    ("\u{1b}[1;31mno room\n\u{1b}(B\u{1b}[m\n", "no room"),
    ("Exception: outer\n\(frame)Caused by: inner\n\(frame)\t... 3 more\n", "Caused by: inner"),
    ("TypeError: no width\n\u{1b}[90m    at main (job.js:3:9)\u{1b}[39m\n\(footer)", "TypeError: no width"),
    ("Error: ENOENT\n    at main {\n  errno: -2,\n  info: {\n    a: 1\n  }\n}\n\(footer)", "Error: ENOENT"),
    ("[Error: ENOENT] {\n  errno: -2\n}\n\(footer)", "[Error: ENOENT]"),
    ("thrown\n(Use `node --trace-uncaught ...` to show where)\n\(footer)", "thrown"),
    ("Traceback:\n  File \"job.py\", line 1\nKeyError: 'width'\n", "KeyError: 'width'"),
    ("Error: cannot load\n\nCaused by:\n    no such file\n", "no such file"),
    ("int main() {\n    ^ expected a brace\n", "^ expected a brace"),
    ("at least one file is needed\n", "at least one file is needed"),
    ("unexpected\n}\n", "}"),
    (frame, "at com.example.Job.step(Job.java:17)"),
  ])
  func `is the last line before the end of a stack trace`(stderr: String, line: String) {
    let headers = headers(after: stderr)
    #expect(TaskHeaders.errorLine(in: headers) == line)
    #expect(headers[TaskHeaders.errorLine] == nil)
  }

  @Test(arguments: ["", "\n \n"])
  func `a command that has said nothing has none`(stderr: String) {
    #expect(TaskHeaders.errorLine(in: headers(after: stderr)) == nil)
  }

  @Test(arguments: [60, 6000])
  func `outlasts a long trace, whose end stays the tail`(frameCount: Int) {
    let stderr = "starting\nno such bucket\n" + String(repeating: Self.frame, count: frameCount)
    let headers = headers(after: stderr)
    #expect(TaskHeaders.errorLine(in: headers) == "no such bucket")
    #expect(headers[TaskHeaders.stderr] == .text(String(stderr.suffix(1024))))
  }

  @Test func `a long line keeps both ends`() throws {
    let headers = headers(after: "Error: \(String(repeating: "é", count: 5000)) refused\n")
    let line = try #require(TaskHeaders.errorLine(in: headers))
    #expect(line.wholeMatch(of: /Error: é+…é+ refused/) != nil)
    #expect(line.utf8.count < 1030)
  }

  @Test func `is not the cut frame with which the tail from an earlier version begins`() {
    let tail = String(String(repeating: Self.frame, count: 60).suffix(1024))
    #expect(
      TaskHeaders.errorLine(in: [TaskHeaders.stderr: .text(tail)]) == "at com.example.Job.step(Job.java:17)")
  }
}
