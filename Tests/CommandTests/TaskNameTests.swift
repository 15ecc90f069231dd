import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct TaskNameTests {
  private func name(_ body: String, width: Int = TaskName.logWidth) -> String {
    TaskName.plain(Array(body.utf8), width: width)
  }

  @Test(arguments: [
    ("cat.jpg", "cat.jpg"), ("cat.jpg\n", "cat.jpg"), ("", "(empty)"), ("\n", "(empty)"),
    ("a\nb\tc\r\n", #"a\nb\tc\r"#), ("\u{1b}[2Jx\u{202e}", #"\x1b[2Jx\u202e"#), ("it's", "it's"),
    ("grün", "grün"), (String(repeating: "x", count: 40), String(repeating: "x", count: 40)),
    (
      "/srv/data/incoming/2026-12-24/customers/north-west/beta.csv\n",
      "/srv/data/inc…tomers/north-west/beta.csv"
    ),
  ])
  func `names a task in 40 characters on one line, with its end`(body: String, expected: String) {
    #expect(name(body) == expected)
  }

  @Test(arguments: ["é", "€", "a€"]) func `never cuts a body inside a character`(unit: String) {
    let text = String(repeating: unit, count: 300)
    #expect(name(text) == "\(text.prefix(13))…\(text.suffix(26))")
    #expect(TaskName.start(of: Array(text.utf8)) == String(text.prefix(40)))
  }

  @Test func `replaces control characters at the end of a long body, too`() {
    #expect(name(String(repeating: "x", count: 9000) + "\u{1b}[2J").hasSuffix(#"xx\x1b[2J"#))
  }

  @Test func `names a task by escaped bytes when its body is not UTF-8`() {
    #expect(TaskName.plain([0xff, 0x0a, 0x41]) == #"b'\xff\nA'"#)
    #expect(TaskName.quoted([0xff], width: 40) == #"b'\xff'"#)
    let long = TaskName.plain([UInt8](repeating: 0xfe, count: 1 << 20) + Array("end".utf8))
    #expect(long.hasPrefix(#"b'\xfe\xfe"#))
    #expect(long.hasSuffix(#"\xfeend'"#))
    #expect(long.count == 40)
  }

  @Test(arguments: [
    ("https://files.example.com/exports/2026/12/report.pdf?token=SECRET", "/report.pdf?…"),
    ("https://files.example.com/exports/2026/12/report.pdf#key=SECRET", "/report.pdf#…"),
    ("curl 'https://files.example.com/exports/2026/report?t=SECRET' -o a.pdf", "report?…' -o a.pdf"),
    (#"{"url":"https:\/\/files.example.com\/exports\/report?t=SECRET","n":7}"#, #"report?…","n":7}"#),
    ("https://files.example.com/exports/2026/a.pdf?t=" + String(repeating: "SECRET", count: 900), "/a.pdf?…"),
  ])
  func `ends a URL before its query, whatever the width is`(body: String, end: String) {
    for width in [40, 4096] {
      #expect(name(body, width: width).hasSuffix(end))
      #expect(!name(body, width: width).contains("SECRET"))
    }
  }

  @Test func `keeps a query within the first 40 characters, and a question mark outside a URL`() {
    #expect(name("https://example.com/watch?v=17") == "https://example.com/watch?v=17")
    #expect(
      name("https://www.example.com/watch?v=dQw4w9WgXcQ", width: 80)
        == "https://www.example.com/watch?v=dQw4w9Wg…")
    let question = "is the report of the north-west region ready? then send it"
    #expect(name(question, width: 80) == question)
  }

  @Test func `publish shows both ends of a long task, and its length`() {
    #expect(PublishReport.sentText(of: Array("First message.".utf8)) == "'First message.'")
    let text = PublishReport.sentText(of: Array((String(repeating: "x", count: 200) + "/beta.csv").utf8))
    #expect(text.hasSuffix("xx/beta.csv' (209 bytes)"))
  }
}
