import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct OutputFileNameTests {
  @Test(arguments: [
    ("shop", "shop"), ("/srv/films/beta.mkv\n", "beta.mkv"), ("../../escape", "escape"),
    ("photos/2026/", "2026"),
    ("/my films/Amélie-Director's-cut.mkv", "Amélie-Director_s-cut.mkv"),
    ("/data/year=2026/a.csv", "a.csv"), ("https://example.org/logo@2x.png", "logo@2x.png"),
    ("-rf", "-rf"), ("..", ".."),
    ("a\u{1b}[2J\u{0}.txt", "a__2J_.txt"), ("https://me:secret@example.org/a/b.pdf?token=x/y#z", "b.pdf"),
    ("https://example.org", "example.org"), ("http://example.org:8080/", "example.org"),
    ("https://example.org?next=/secret", "example.org"), ("https://example.org/a,secret", "example.org"),
  ])
  func `shows a word, the last component of a path or URL, or a host`(body: String, name: String) {
    #expect(OutputFileName.taskName(forBody: Array(body.utf8)) == name)
  }

  @Test(arguments: [
    "", "/", "two words", "a\nb.txt", #"{"password":"a/secret.x"}"#, "mysql -psecret shop.sql",
    "token=secret",
    "me:secret@example.org", "https://me:secret@example.org", "https://secret/x@example.org/a,b",
    "https://example.org,alice,s3cret", "https://me:secret", "https://s3cret?x@example.org", "file:///",
    "login alice s3cret host.com", "./login alice s3cret host.com", "login alice s3/cret",
    "/bin/login alice s3/cret",
    "alice:s3/cret", "/data/in.csv,alice,s3cret", "scott/s3cret@db", "password=s3/cret",
    "alice,s3cret,host.com", "alice;s3cret;host.com",
    "alice\ts3cret\thost.com",
    "https://me:s3/cret@example.org", "https://me:s3/cr?et@example.org",
    "https://example.org/login alice s3/cr.et",
  ])
  func `shows no other task`(body: String) {
    #expect(OutputFileName.taskName(forBody: Array(body.utf8)) == nil)
  }

  @Test(arguments: [
    ("c99c4598-4d5b-4c36-9d3e-5b1f6f0c9a11", "cats-c99c4598-4d5b-4c36-9d3e-5b1f6f0c9a11"),
    ("Order_17.a", "cats-Order_17.a"),
    (String(repeating: "7", count: 200), "cats-" + String(repeating: "7", count: 40)),
    ("../up", "cats"), ("a b", "cats"), ("me@host", "cats"), ("é", "cats"), ("", "cats"),
  ])
  func `has up to 40 bytes of an id that is portable`(id: String, label: String) {
    #expect(OutputFileName.label(body: Array("cats".utf8), messageID: id) == label)
  }

  @Test func `has the id of a task without a name`() {
    #expect(OutputFileName.label(body: Array("two words".utf8), messageID: "17") == "17")
    #expect(OutputFileName.label(body: Array("two words".utf8), messageID: nil) == nil)
  }

  @Test func `a long name keeps its end, and each file gets another name`() throws {
    let taskName = OutputFileName.taskName(forBody: Array((String(repeating: "é", count: 900) + ".mkv").utf8))
    let names = Set((1...100).map { _ in OutputFileName.make(label: taskName) })
    #expect(names.count == 100)
    for name in names {
      #expect(name.wholeMatch(of: /20\d{6}T\d{6}Z-é{48}\.mkv-[0-9a-f]{8}\.log/) != nil, "\(name)")
    }
  }
}
