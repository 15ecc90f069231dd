import Foundation
import TestSupport
import Testing

/// Tests the warning about a queue that is typed as the task, while the tasks are in a file on stdin.
@Suite(.live) struct UnreadFileTests {
  private let host: OwnVirtualHost
  private let list: TemporaryFile

  init() throws {
    host = try OwnVirtualHost()
    list = try TemporaryFile("a\nb\n")
    try host.workq("declare", "task_queue").succeed()
  }

  /// Runs a script in which `$0` is workq and `$1` is the list.
  private func run(_ script: String) throws -> Program.Result {
    try shell(script, list.path, at: host.broker).run()
  }

  @Test func `names the right command, even with --quiet, and still publishes the word`() throws {
    let result = try run(#""$0" publish --quiet sweep <"$1""#)
    #expect(result.status == 0)
    #expect(result.error.hasSuffix(": workq publish -q sweep --lines <FILE)\n"), "\(result.error)")
    try expect(waiting(in: "task_queue", at: host.broker), equals: 1)
    let call = try run(#""$0" call --timeout 100ms sweep <"$1""#)
    #expect(call.error.contains(": workq call -q sweep --lines <FILE)"), "\(call.error)")
  }

  @Test func `scripts that mean the word as their task stay silent`() throws {
    let script = """
      set -e
      while read -r line; do "$0" publish "$line"; done <"$1"
      "$0" publish -q task_queue word <"$1"
      WORKQ_QUEUE=task_queue "$0" publish word <"$1"
      "$0" publish two words <"$1"
      "$0" publish 'two words' <"$1"
      cat "$1" | "$0" publish word
      : >"$1"
      "$0" publish word <"$1"
      """
    let result = try run(script)
    #expect(result.status == 0)
    #expect(result.error == "")
    try expect(waiting(in: "task_queue", at: host.broker), equals: 8)
  }
}
