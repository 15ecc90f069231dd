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
    #expect(TaskName.plain([0xff, 0x0a, 0x41], width: 40) == #"b'\xff\nA'"#)
    #expect(TaskName.quoted([0xff], width: 40) == #"b'\xff'"#)
    let long = TaskName.plain([UInt8](repeating: 0xfe, count: 1 << 20) + Array("end".utf8), width: 40)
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

  @Test(arguments: [
    #"{"user":"bob","action":"login","host":"db1.example.org","password":"hunter2"}"#,
    #"{"user":"bob","action":"login","directory":"/srv/data","password":"a/hunter2.x"}"#,
    "/usr/local/bin/import --host db1.example.org --password hunter2",
    "/usr/local/bin/import db1.example.org bob hunter2 out.sql",
    "login db1.example.org bob wJalrXUtnFEMI/hunter2",
    "/srv/data/incoming/2026-12-24/customers.csv,bob,hunter2",
    "/srv/data/incoming/2026-12-24/alpha.csv\tbob\thunter2",
    "host=db1.example.org&user=bob&database=shop&password=ab/hunter2",
    "/usr/local/bin/sync --host db.example.com --password hunter2.2024",
    "https://api.example.com/upload,AKIAIOSFODNN7,wJalrXUtnFEMI/hunter2",
    "jdbc:sqlserver://db1.example.org;user=bob;password=hunter2",
  ])
  func `a log does not show the end of a record or a command line`(body: String) {
    let name = TaskName.forLog(Array(body.utf8))
    #expect(!name.contains("hunter2"))
    #expect(name.hasPrefix(body.prefix(13)))
    #expect(name.count == TaskName.logWidth)
  }

  @Test(arguments: [
    (
      "/srv/data/incoming/2026-12-24/customers/north-west/beta.csv\n",
      "/srv/data/inc…tomers/north-west/beta.csv"
    ),
    ("data/incoming/2026-12-24/customers/north-west/invoices", "data/incoming…tomers/north-west/invoices"),
    ("report-2026-12-24-customers-north-west-alpha.csv", "report-2026-1…omers-north-west-alpha.csv"),
    ("/srv/lake/events/date=2026-12-24/hour=09/part-17.parquet", "/srv/lake/eve…24/hour=09/part-17.parquet"),
    (
      "https://files.example.com/exports/2026/12/report.pdf?token=SECRET",
      "https://files…ports/2026/12/report.pdf?…"
    ),
    ("/home/bob/Music/Pink Floyd/The Dark Side/04 Time.flac", "/home/bob/Music/Pink Floyd/The…Time.flac"),
    ("convert -resize 50% -quality 80 -strip /srv/cat.jpg", "convert -resize 50% -qualit…/srv/cat.jpg"),
  ])
  func `a log shows the end of a path or URL`(body: String, expected: String) {
    #expect(TaskName.forLog(Array(body.utf8)) == expected)
  }

  @Test(arguments: [
    ("postgres://backup:hunter2@db1", "postgres://backup:xxx@db1"),
    ("redis://:hunter2@db1/0", "redis://:xxx@db1/0"),
    ("ftp://bob:hun/ter?2@h/a.txt", "ftp://bob:xxx@h/a.txt"),
    ("ftp://b@c.org:hun@ter2@h", "ftp://b@c.org:xxx@h"),
    ("a://b:one@c/,d://e:two@f/", "a://b:xxx@c/,d://e:xxx@f/"),
    (#""a:\/\/b:hunter2@c\/""#, #""a:\/\/b:xxx@c\/""#),
    ("ftp://bob:" + String(repeating: "hunter2", count: 99) + "@h", "ftp://bob:xxx@h"),
    ("https://h:8080/@bob", "https://h:8080/@bob"), ("ssh://bob@h:22/a", "ssh://bob@h:22/a"),
    ("pg://app:it's3cret@db/x", "pg://app:xxx@db/x"), ("s3://KEY:/abc@bucket", "s3://KEY:xxx@bucket"),
    ("http://[::1]:80/@bob", "http://[::1]:80/@bob"),
  ])
  func `no name shows the password of a URL`(body: String, expected: String) {
    #expect(TaskName.start(of: Array(body.utf8)) == expected)
    #expect(TaskName.forLog(Array(body.utf8)) == Quoted.escaped(expected))
  }
}
