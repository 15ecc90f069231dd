import TestSupport
import Testing

/// Runs the first line of the recipe "Save a queue to a file", after whose exit code 0 the reader removes the queue.
///
/// `BrokenRegistryTests` has the exit code 75 for a list of queues that is down.
@Suite(.live) struct SaveTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  /// Makes a waiting task, and two tasks whose queues only the list of queues names.
  private func publishTasks(type: String) throws {
    try host.sh(
      """
      workq declare archive --type \(type)
      workq publish -q archive retry; workq work archive --count 1 --retry-delay 7h -- false
      workq publish -q archive --delay 1h delayed
      workq publish -q archive waiting
      """)
  }

  private func saveCommand() throws -> String {
    let steps = Example.inMarkdown.flatMap(\.steps)
    return try #require(steps.first { $0.command.contains("workq peek archive") }).command
  }

  /// Returns the exit code of the command, followed by the sorted bodies in its file.
  private func run(_ command: String, as user: Broker? = nil) throws -> [String] {
    let script = "OLD_URL=$AMQP_URL; set +e; \(command); echo $?; jq -r .body tasks.jsonl | sort"
    return try host.sh(script, as: user).outputLines
  }

  @Test(arguments: ["classic", "quorum"])
  func `the save is whole, or fails if the list of queues cannot be read`(type: String) throws {
    try publishTasks(type: type)
    try expect(run(saveCommand()), equals: ["0", "delayed", "retry", "waiting"])
    try host.withUser(configure: ".*", write: ".*", read: "^archive") { user in
      try expect(run(saveCommand(), as: user).first, equals: "77")
    }
  }

  @Test func `without the list of queues, the save needs each delay`() throws {
    try publishTasks(type: "quorum")
    let command = "WORKQ_QUEUE_LIST=off \(try saveCommand())"
    try expect(run(command).first, equals: "64")
    let named = command.replacing("--delay all", with: "--delay 1h --retry-delay 7h")
    try expect(run(named), equals: ["0", "delayed", "retry", "waiting"])
  }
}
