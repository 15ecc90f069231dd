import Foundation
import TestSupport
import Testing

/// Tests what a search says besides the tasks that it has found.
@Suite(.live) struct SearchResultTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  @Test func `a task is labelled with its place in the queue`() throws {
    let result = try host.sh(
      """
      seq 100 | workq publish -l -q q
      workq peek q --grep 57 | head -n 1
      for all in '' --all; do workq peek q $all --grep 57 --json | jq .delivery.position; done
      """)
    #expect(result.outputLines == ["[57]", "57", "57"])
  }

  @Test(arguments: ["", "--message-id same"])
  func `the command after a single match shows that task`(option: String) throws {
    try host.sh("for name in ann bob; do workq publish -q q --delay 1h \(option) for $name; done")
    let search = host.workq("peek", "q", "--all", "--grep", "for bob")
    try expect(search.succeed().error, equals: "")
    let screen = try search.inTerminal().succeed().output
    let command = try #require(screen.firstMatch(of: /all of this task: (.*)/)).1
    let details = try host.sh(String(command))
    #expect(details.outputLines.filter { $0.hasPrefix("[") } == ["[2] redelivered"])
    let missing = try host.workq("peek", "q", "--all", "--grep", "eve").run()
    #expect(missing.error.hasSuffix("; finished tasks are not kept\n"))
  }

  @Test func `the tasks of other queues in a failed queue are mentioned`() throws {
    let result = try host.sh(
      """
      for queue in a b; do
        workq publish -q $queue task; workq work $queue -c 1 --failed-queue a.failed -- sh -c 'exit 65' || true
      done 2>/dev/null
      workq peek a --all; workq purge a --all --grep task --force
      """)
    #expect(
      result.error == String(repeating: "workq: 'a.failed' also has 1 task from other queues\n", count: 2))
  }

  @Test func `--grep and --fields read JSON after a byte order mark`() throws {
    let body = Array(("\u{feff}" + #"{"name":"Zo\u00eb"}"#).utf8)
    try host.workq("publish", "-q", "q").succeed(input: body)
    try expect(host.sh("workq peek q --grep Zoë --raw").outputBytes, equals: body)
    try expect(host.sh("workq work q --count 1 --fields -- echo {name}").output, equals: "Zoë\n")
  }

  @Test func `for several queues, failed leads a person to the tasks that may be due retries`() throws {
    try host.sh("workq declare idle; workq publish -q q task")
    let failed = host.workq("failed", "--all-queues")
    let screen = try failed.inTerminal().succeed().output
    #expect(screen.contains("tasks wait in 'q', perhaps for a retry (to see them: workq peek q --all)"))
    try expect(failed.succeed().error, equals: "workq: no failed tasks in 2 queues\n")
  }
}
