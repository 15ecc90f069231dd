import Foundation
import TestSupport
import Testing

/// Runs the save and the count of the recipe "Save a queue to a file", after whose exit codes 0 the reader removes the queue.
///
/// `BrokenRegistryTests` has a list of queues that a crash has broken, for which a save exits with 69 or 75.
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

  @Test func `the recipe names each type of header that a restore changes`() throws {
    let script = """
      import datetime, decimal, json, pika, subprocess, sys
      workq, url = sys.argv[1:]
      channel = pika.BlockingConnection(pika.URLParameters(url)).channel()
      channel.confirm_delivery()
      channel.queue_declare("archive", durable=True)
      headers = {"binary": b"\\xff", "decimal": decimal.Decimal("1.5"), "timestamp": datetime.datetime(2027, 1, 4)}
      channel.basic_publish("", "archive", "task", pika.BasicProperties(headers=headers))
      saved = subprocess.check_output([workq, "peek", "archive", "--all", "--json"])
      channel.queue_purge("archive")
      subprocess.run([workq, "publish", "--jsonl"], input=saved, check=True)
      restored = channel.basic_get("archive")[1].headers
      print(json.dumps([restored[name] for name in headers]))
      """
    let python = Program("/usr/bin/python3", ["-c", script, TestEnvironment.binary, host.broker.url])
    try expect(python.at(host.broker).succeed().outputLines, equals: [#"["/w==", "1.5", 1799020800]"#])
    let recipes = try String(contentsOfFile: "\(TestEnvironment.repository)/docs/recipes.md", encoding: .utf8)
    #expect(
      recipes.contains(
        "Binary and decimal headers come back as text, and headers of the type timestamp as integers."))
  }

  @Test func `without the list of queues, the save needs each delay`() throws {
    try publishTasks(type: "quorum")
    let command = "WORKQ_QUEUE_LIST=off \(try saveCommand())"
    try expect(run(command).first, equals: "64")
    let named = command.replacing("--delay all", with: "--delay 1h --retry-delay 7h")
    try expect(run(named), equals: ["0", "delayed", "retry", "waiting"])
  }

  @Test(.slow, .everyVersion, arguments: ["classic", "quorum"])
  func `the count accepts a whole save, and refuses one that lacks a delay queue`(type: String) throws {
    try publishTasks(type: type)
    try host.sh(
      """
      workq publish -q archive.failed parked
      workq publish -q archive --once-per 1h once
      workq publish -q archive.old other
      """)
    try expect(saveAndCount(taskCount: 5), equals: ["5 of 5 tasks are saved", "0"])
    try host.sh("WORKQ_QUEUE_LIST=off workq publish -q archive --delay 5h unlisted")
    try expect(saveAndCount(taskCount: 6), equals: ["5 of 6 tasks are saved", "1"])
  }

  @Test func `the count refuses a save if the broker lacks the queue, as in another virtual host`() throws {
    let script = "rabbitmqctl() { printf 'name\\tmessages\\nmail\\t0\\n'; }; echo '{}' >tasks.jsonl"
    let result = try host.sh("\(script); \(countCommand()) || echo $?")
    #expect(result.outputLines == ["there is no queue archive", "1"])
  }

  private func countCommand() throws -> String {
    try #require(Example.shown(marked: "count a save").first).lines.joined(separator: "\n")
  }

  /// Saves the queue, whose family has this many tasks, and returns the output and the exit code of the recipe's count.
  private func saveAndCount(taskCount: Int) throws -> [String] {
    let directory = try ScratchDirectory()
    try host.sh("cd '\(directory.path)'; OLD_URL=$AMQP_URL; \(saveCommand())")
    // The recipe waits ten seconds instead, because rabbitmqctl reads a quorum queue's count from its statistics.
    let statistics = """
      lists:sum([N || Q <- rabbit_amqqueue:list(<<"\(host.name)">>), [{_, N}] <- [rabbit_amqqueue:info(Q, [messages])],
        re:run(element(4, amqqueue:get_name(Q)), "^archive($|[.](retry|delay|failed))") /= nomatch])
      """
    try waitUntil("the statistics have all tasks") {
      // Each question costs the broker some processor time.
      usleep(500_000)
      return try Broker.shared.evaluate(statistics) == String(taskCount)
    }
    let brokerScript = "\(TestEnvironment.repository)/Tests/TestSupport/broker"
    return try host.sh(
      """
      cd '\(directory.path)'; set +e
      rabbitmqctl() { '\(brokerScript)' ctl "$WORKQ_TEST_BROKER" "$@"; }
      \(countCommand().replacing("-p /", with: "-p \(host.name)"))
      echo $?
      """
    ).outputLines
  }
}
