import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct TaskLineFormatterTests {
  private func task(_ body: String = "resize cat.jpg") -> Delivery {
    CommandTests.task(Array(body.utf8)) {
      $0.messageID = "0b5c4a1e-7d55-4d1f-9e0e-0c7b1a8f5b3a"
      $0.headers = [
        "x-workq-attempts": .int64(5), "x-workq-reason": .text("exit status 2"),
        "x-workq-last-failure": .timestamp(1000),
      ]
    }
  }

  @Test func `a task line has all columns when the output is not a terminal`() {
    let formatter = TaskLineFormatter(width: nil, now: 1000 + 7200)
    let cells = ["0b5c4a1e-7d55-4d1f-9e0e-0c7b1a8f5b3a", "    2 h", "       5", "exit status 2         "]
    #expect(formatter.line(for: task()) == (cells + ["'resize cat.jpg'"]).joined(separator: "  "))
  }

  @Test(arguments: [(60, "0b5c…5b3a      2 h"), (40, "0b5c…5b3a")])
  func `a narrow terminal gets the reason, and a shortened id`(width: Int, start: String) {
    let line = TaskLineFormatter(width: width, now: 1000 + 7200).line(for: task())
    #expect(line.hasPrefix("\(start)  exit status 2           'res"), "\(line)")
    #expect(line.count <= width)
  }

  @Test(arguments: [80, 50, 20]) func `a task line is no wider than the terminal`(width: Int) {
    let formatter = TaskLineFormatter(width: width, now: 2000)
    #expect(formatter.line(for: task(String(repeating: "x", count: 300))).count == width)
    #expect(formatter.heading.count <= width)
  }

  @Test func `truncates a body after 40 characters, never inside a character`() {
    let body = String(repeating: "é", count: 41)
    #expect(TaskLineFormatter.quotedPrefix(of: Array(body.utf8)) == "'\(String(repeating: "é", count: 40))'…")
    #expect(TaskLineFormatter.quotedPrefix(of: Array("short".utf8)) == "'short'")
    #expect(TaskLineFormatter.quotedPrefix(of: [0xff]) == #"b'\xff'"#)
  }

  @Test(arguments: [
    ("cat.jpg", "cat.jpg"), ("cat.jpg\n", "cat.jpg"), ("", "(empty)"), ("\n", "(empty)"),
    ("a\nb\tc\r\n", #"a\nb\tc\r"#), ("\u{1b}[2Jx\u{202e}", #"\x1b[2Jx\u202e"#), ("it's", "it's"),
    ("grün", "grün"), (String(repeating: "x", count: 40), String(repeating: "x", count: 40)),
    (String(repeating: "x", count: 41), String(repeating: "x", count: 40) + "…"),
    (String(repeating: "é", count: 300), String(repeating: "é", count: 40) + "…"),
  ])
  func `names a task by the first 40 characters of its body, on one line`(body: String, name: String) {
    #expect(TaskLineFormatter.displayName(forBody: Array(body.utf8)) == name)
  }

  @Test func `names a task by escaped bytes when its body is not UTF-8`() {
    #expect(TaskLineFormatter.displayName(forBody: [0xff, 0x0a, 0x41]) == #"b'\xff\nA'"#)
    let long = TaskLineFormatter.displayName(forBody: [UInt8](repeating: 0xfe, count: 1 << 20))
    #expect(long == "b'\(String(repeating: #"\xfe"#, count: 40))'…")
  }
}
