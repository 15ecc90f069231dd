import Foundation
import TestSupport
import Testing

/// Tests `--grep` of `retry` and `move`.
@Suite(.live) struct GrepTests {
  private let queue = freshQueue("grep")

  @Test func `searches the body, the reason, the error line and stderr for a fixed text`() throws {
    try publish(["a.jpg", "axjpg", "Köln"], to: queue)
    let script = #"""
      case $(cat) in
        a.jpg) exit 3 ;;
        axjpg) printf 'fetching\n\033[31merror:\033[m 503\n' ;;
        *) echo 'no bucket'; seq -f '  at frame %g' 200 ;;
      esac >&2; exit 1
      """#
    _ = try worker(queue, ["--count", "3", "--max-attempts", "1"], script: script).run()
    for (text, body) in [
      ("a.jpg", "a.jpg"), ("öl", "Köln"), ("exit status 3", "a.jpg"), ("error: 503", "axjpg"),
      ("fetching", "axjpg"), ("no bucket", "Köln"),
    ] {
      let output = try Program.workq("retry", queue, "--dry-run", "--grep", text).succeed().output
      #expect(output.contains("'\(body)'"), "\(text): \(output)")
      #expect(output.containsWhole("1 would be moved, 2 left"), "\(text): \(output)")
    }
    try Program.workq("retry", queue, "--grep", "A.JPG").succeed()
    try Program.workq("retry", queue, "--grep", "Köln", "--match", "x-workq-exit-status=3").succeed()
    try Program.workq("retry", queue, "--grep", "jpg", "--grep", "503").succeed()
    try expect(bodies(queue), equals: ["axjpg"])
    try expectWaiting(in: "\(queue).failed", equals: 2)
  }

  @Test(arguments: [#"C:\scans"#, "Müller", #"say "hi""#, #"C:\\scans"#])
  func `finds the strings of a JSON body as they were typed, and as they are stored`(text: String) throws {
    let source = try emptyQueue()
    let target = try emptyQueue()
    let body = #"{"file":"C:\\scans\\a.tif","to":[{"M\u00fcller":"say \"hi\""}]}"#
    try publish([#"{"file":"b\n"}"#, #"no \ JSON"#, body], to: source)
    try Program.workq("move", source, target, "--grep", text, "--grep", "a.tif").succeed()
    try expect(bodies(target), equals: [body])
  }

  @Test func `--count counts only the matching tasks, which need no id`() throws {
    let source = try emptyQueue()
    let target = try emptyQueue()
    for body in ["aa", "aaab", "aab"] { try SeenMessage.put(body, "{}", to: source) }
    try Program.workq("move", source, target, "--grep", "aab", "-c", "1").succeed()
    try expect(bodies(target), equals: ["aaab"])
    let result = try Program.workq("move", source, target, "--grep", "aab", "--id", "x").succeed()
    #expect(result.error.contains("no task with this text in"), "\(result.error)")
    try expect(Program.workq("move", source, target, "--grep", "").run().status, equals: 64)
    try expectWaiting(in: source, equals: 2)
  }

  @Test func `retry names --now if the chosen task is not parked`() throws {
    try publish(["cat", "dog"], to: queue)
    _ = try worker(queue, ["--count", "2", "--retry-delay", "1h"], script: "grep -q cat && exit 65; exit 1")
      .run()
    let error = try Program.workq("retry", queue, "--grep", "dog", "--retry-delay", "1h").succeed().error
    #expect(error.contains("use --now"), "\(error)")
    try expect(
      Program.workq("retry", queue, "--grep", "cat", "--retry-delay", "1h").succeed().error, equals: "")
  }

  @Test func `also chooses among the tasks whose retry is not due`() throws {
    let host = try OwnVirtualHost()
    try publish(["cat", "dog", "owl"], to: queue, at: host.broker)
    _ = try worker(queue, ["--count", "3", "--retry-delay", "1h"], script: "exit 1").at(host.broker).run()
    try host.workq("retry", queue, "--now", "--grep", "owl").succeed()
    try host.workq("retry", "--all-queues", "--grep", "dog").succeed()
    try expect(drain(queue, at: host.broker).map(\.text), equals: ["owl", "dog"])
  }
}
