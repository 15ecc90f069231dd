import Foundation
import TestSupport
import Testing

/// Scripts that work with the latest release, with the results that they have there.
@Suite(.live) struct ReleasedScriptTests {
  /// Command lines of sh, in which `$q` is a fresh queue, and what is read from the JSON objects that they print.
  struct Reader: CustomTestStringConvertible, Sendable {
    let script: String
    /// The keys whose values are read, with a dot between an object's name and its key.
    let keys: String
    /// Only these events are read; nil means all objects.
    var event: String?
    /// The values of one object, with spaces between them.
    let values: String
    var testDescription: String { "\(script): \(keys)" }

    func read(_ output: String) throws -> [String] {
      let objects = try output.split(separator: "\n").map { line in
        try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any], "\(line)")
      }
      return objects.filter { event == nil || $0["event"] as? String == event }.map { object in
        keys.split(separator: " ").map { Self.value($0, in: object) }.joined(separator: " ")
      }
    }

    private static func value(_ path: Substring, in object: [String: Any]) -> String {
      let names = path.split(separator: ".").map(String.init)
      let owner = names.count == 1 ? object : object[names[0]] as? [String: Any]
      return owner?[names.last ?? ""].map { "\($0)" } ?? "null"
    }
  }

  private func run(_ script: String) throws -> Program.Result {
    try shell("q=$1; workq() { \"$wq\" \"$@\"; }; wq=$0; \(script)", freshQueue("old")).run()
  }

  private static let fail = "workq publish -q $q --message-id 7 x; workq work -q $q --drain --quiet"

  @Test(
    .slow,
    arguments: [
      Reader(
        script: "workq publish -q $q --json --message-id 7 x", keys: "event message_id bytes",
        values: "published 7 1"),
      Reader(
        script: "echo no | workq publish -q $q --jsonl --json", keys: "event record", event: "failed",
        values: "failed 1"),
      Reader(
        script: "workq publish -q $q --delay 1m x; workq status $q --delay 1m --json | grep '\"delay\"'",
        keys: "role delay_seconds waiting", values: "delay 60 1"),
      Reader(
        script: "\(fail) --on-failure park -- false 2>&-; workq peek $q.failed --json",
        keys: "delivery.attempt delivery.error", values: "1 exit status 1"),
      Reader(
        script: "\(fail) --json -- false", keys: "action exit_status", event: "failed", values: "retry 1"),
      Reader(
        script: "\(fail) --json -- false", keys: "retried released stale", event: "stopped",
        values: "1 0 0"),
      Reader(script: "\(fail) --json --dot 0", keys: "task body", event: "started", values: "1 x"),
      Reader(
        script: "workq declare $q >/dev/null; workq work -q $q --drain --log json -- cat 2>&1", keys: "event",
        event: "consuming",
        values: "consuming"),
    ])
  func `a script finds its JSON keys and events`(reader: Reader) throws {
    let result = try run(reader.script)
    try expect(reader.read(result.output), equals: [reader.values], "\(result.output)\(result.error)")
  }

  @Test(
    .slow,
    arguments: [
      ("workq publish -q $q x; workq work -q $q --drain --dot 0", 0, " [x] Done"),
      ("workq publish -q $q x; workq work -q $q --drain --fake", 0, " [x] Done"),
      ("workq publish -q other -q $q x; workq declare -q other $q", 0, ": 1 waiting, 0 consumers\n"),
      ("workq publish -q=$q -C=text/plain x; workq peek $q", 0, "text/plain"),
      ("seq 3 | workq publish -l -q=$q; workq work -q $q -c=2 -j=1 --dot 1s -- cat && echo", 0, "12\n"),
      ("workq publish -q $q x; workq work -q $q --drain --json --output tagged -- cat", 0, "[1] x\n"),
      (
        "workq publish -q $q x; workq work -q $q --drain --json -- sh -c 'echo why >&2' 2>&1 >/dev/null", 0,
        "why\n"
      ),
      ("workq publish -q $q --ttl 1h --delay 1m x && echo sent", 0, "sent\n"),
      ("seq 2 | workq publish -q $q --no-confirm -l --failed-to /dev/null && echo sent", 0, "sent\n"),
      (
        "\(fail) -- false; workq peek $q.retry.10000ms --json | grep -q '\"x\"' && workq move $q.retry.10000ms $q",
        0, ": 1 moved\n"
      ),
      ("workq publish --flush-spool=x 2>&1", 64, "takes no value"),
      (
        "cd $(mktemp -d) && workq publish -q $q --flush-spool --spool=kept --priority 3 && echo sent", 0,
        "sent\n"
      ),
      (
        "cd $(mktemp -d) && workq publish --flush-spool --spool=kept -e x --delay 1m 2>&1 && echo sent", 0,
        "--exchange\nworkq: nothing to publish: there is no spool 'kept'\nsent\n"
      ),
      ("workq declare $q; workq work -q $q --drain -- no-such-command && echo drained", 0, "drained\n"),
    ] as [(String, Int32, String)])
  func `a command line has its result`(script: String, status: Int32, output: String) throws {
    let result = try run(script)
    #expect(result.status == status, "\(result.error)")
    #expect(result.output.contains(output), "\(result.output)\(result.error)")
  }
}
