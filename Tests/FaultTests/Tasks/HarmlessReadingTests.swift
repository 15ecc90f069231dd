import AMQP
import Foundation
import TestSupport
import Testing

@testable import WorkQueue

/// Tests that a command that reads a queue leaves the tasks that it was not asked to take.
@Suite(.live) struct HarmlessReadingTests {
  private let host: OwnVirtualHost
  /// More tasks than `ReplacementPolicy` replaces after a single requeue.
  private let numbers = (1...1100).map { "\($0)" }

  init() throws { host = try OwnVirtualHost() }

  private static var countsReadings: Bool { get throws { try Broker.shared.version < RabbitMQVersion(4, 3) } }

  private func workq(_ line: String) -> Program {
    Program.workq(line.split(separator: " ").map(String.init)).at(host.broker)
  }

  private func fill(_ properties: String) throws {
    try workq("declare other").succeed()
    try workq("declare q \(properties)").succeed()
    try publish(numbers, to: "q", at: host.broker)
  }

  private func tasks(in queue: String) throws -> [String] { try drain(queue, at: host.broker).map(\.text) }

  /// Runs every reader, and expects the same tasks afterwards; `isRefused` if the readers must exit with 78.
  private func expectReadersToKeepTasks(isRefused: Bool = false) throws {
    let readers = [
      "peek q", "work q --dry-run -- true", "peek q --raw", "peek q --all", "peek q --grep 7",
      "move q other --dry-run",
      "move q other --grep absent",
      "purge q --grep 7 --dry-run", "purge q --id 00000000-0000 --force", "failed other --failed-queue q",
      "retry other --failed-queue q --grep absent",
    ]
    for reader in readers {
      let result = try workq(reader).run()
      #expect(result.status == (isRefused ? 78 : 0), "\(reader): \(result.error)")
      #expect(!result.error.contains("did not come back"), "\(reader)")
    }
    try workq("move q other --count 20").succeed()
    try expectWaiting(in: "q", at: host.broker, equals: numbers.count - 20)
    try workq("move q other").succeed()
    try expect(tasks(in: "other").sorted(), equals: numbers.sorted())
  }

  /// The properties whose effect or detection depends on the version; the probe must get past all others to the limit.
  private static let hazards = [
    "--auto-delete", "--type quorum --delivery-limit 1",
    "--type quorum --delivery-limit 2 --dead-letter=7 --expires 1h --message-ttl 1h --max-length 5000 --max-bytes 1M "
      + "--overflow reject-publish --single-active-consumer",
  ]
  private static let otherProperties = [
    "--durable", "--transient", "--transient --auto-delete", "--max-length 1100 --max-bytes 1M",
    "--max-length 1100 --overflow reject-publish", "--message-ttl 1h --expires 1h --dead-letter",
    "--max-priority 5",
    "--single-active-consumer", "--bind amq.topic:key --arg x-own=1", "--type quorum --max-length 1100",
    "--type quorum --consumer-timeout 1h --retry-delay 1h --retry-max-delay 2h",
  ]

  @Test(.everyVersion, arguments: hazards + (TestEnvironment.runsOnlyVersionTests ? [] : otherProperties))
  func `every reader keeps the tasks of a queue with any property`(properties: String) throws {
    try fill(properties)
    try expectReadersToKeepTasks()
  }

  @Test(
    .everyVersion,
    arguments: ["--delivery-limit 0", "--delivery-limit 4 --max-length 1100 --overflow reject-publish"])
  func `where copies cannot help, only a move without a filter is permitted`(properties: String) throws {
    try fill("--type quorum \(properties)")
    try expectReadersToKeepTasks(isRefused: Self.countsReadings)
  }

  @Test(.everyVersion) func `a delivery limit of -1 is none only from RabbitMQ 4.0 on`() throws {
    try fill("--type quorum --arg x-delivery-limit:=-1")
    try expect(workq("peek q").run().status, equals: Broker.shared.version < RabbitMQVersion(4, 0) ? 78 : 0)
    try expect(tasks(in: "q"), equals: numbers)
  }

  @Test(.everyVersion, .enabled(if: try countsReadings, "RabbitMQ 4.3 does not count a reading"))
  func `tasks that a policy drops are not reported as left`() throws {
    try Broker.shared.setPolicy("low", #"{"delivery-limit":1}"#, for: "^q$", priority: 1, in: host.name)
    try fill("--type quorum")
    try workq("peek q").succeed()
    let result = try workq("purge q --grep 1100 --force").succeed()
    #expect(result.output == "q: 1 removed, 1089 left\n")
    #expect(result.error.containsWhole("10 tasks did not come back to 'q'"))
  }

  /// Only the delay queues of workq 3.1 and earlier have that limit.
  @Test(.everyVersion) func `readings warn once for each queue before the default limit ends a long delay`()
    throws
  {
    let connection = try Connection.open(to: Address(url: host.broker.url), options: Connection.Options())
    defer { connection.close() }
    for days in [40, 50] {
      let queue = try #require(DelayQueue(name: delayQueue(of: "q", by: .seconds(days * 86_400))))
      try connection.perform(.declare(queue.declaration))
      // This lists the queue, so that `purge --all` finds it.
      try workq("declare \(queue.name)").succeed()
      try workq("publish -q q --delay \(days)d task").succeed()
    }
    let warningCounts = try (1...11).map { _ in
      try workq("purge q --all --grep task --dry-run").succeed().error.ranges(of: "a policy").count
    }
    let isLimited = try Self.countsReadings && Broker.shared.version >= RabbitMQVersion(4, 0)
    #expect(warningCounts == Array(repeating: 0, count: 10) + [isLimited ? 2 : 0])
  }

  @Test(.everyVersion) func `purges at the same time remove their tasks, and keep the order`() throws {
    let input = Array(numbers.prefix(30).joined(separator: "\n").utf8)
    let ids = try workq("publish -q q --lines --delay 40d --print-id").succeed(input: input).outputLines
    let purges = try ids.prefix(8).map { try workq("purge q --all --id \($0) --force").start() }
    for purge in purges { try expect(purge.end().error, equals: "") }
    try expect(tasks(in: "q.delay.3456000000ms"), equals: Array(numbers[8..<30]))
  }

  // MARK: During a reading

  /// Starts a reader that needs a minute for the queue until the proxy is set to normal, and waits for its first tasks.
  private func startSlowly(_ line: String, through proxy: FaultProxy, reading queue: String = "q") throws
    -> RunningProgram
  {
    proxy.set(.limited(3000))
    let reader = try workq(line).at(host.broker.with(url: proxy.url(of: host.broker))).start()
    // A busy quorum queue can report a false count of 0, but then no consumer.
    try waitUntil("the reader has tasks") {
      try consumers(of: queue, at: host.broker) > 0
        && waiting(in: queue, at: host.broker) < numbers.count - 10
    }
    return reader
  }

  @Test func `a reading stops at the tasks that were there when it began`() throws {
    try fill("--type quorum")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let reader = try startSlowly("move q other --dry-run", through: proxy)
    try publish(["late"], to: "q", at: host.broker)
    proxy.set(.normal)
    try expect(reader.end().outputLines.last, equals: "q -> other: 1100 would be moved")
  }

  @Test(.long) func `a reader gives up waiting for a suspended one, and says so`() throws {
    try fill("--type quorum")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let first = try startSlowly("peek q --count 1000 --heartbeat 0", through: proxy)
    first.signal(SIGSTOP)
    defer { first.signal(SIGKILL) }
    let person = try workq("peek q").inTerminal().start()
    try person.waitForOutput("waiting for another command that reads 'q'")
    try person.type("\u{3}")
    try expect(person.end().status, equals: 128 + SIGINT)
    let second = try workq("peek q --raw --quiet").succeed()
    #expect(second.output == "1001")
    #expect(second.error.contains("stopped waiting for another command that reads 'q'"))
  }

  /// All subcommands of one case wait for the lock together, because that wait takes half a minute.
  @Test(.long, arguments: ["--grep 777", "--id absent"])
  func `behind a suspended reader, every search without a match exits with 75`(filter: String) throws {
    try fill("--type classic")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let first = try startSlowly("peek q --count all --heartbeat 0", through: proxy)
    first.signal(SIGSTOP)
    defer { first.signal(SIGKILL) }
    let lines = [
      "peek q", "peek q --all", "purge q --force", "purge q --dry-run", "move q other",
      "move q other --dry-run",
      "retry other --failed-queue q", "retry other --failed-queue q --dry-run",
    ]
    let purge = try workq("purge q --force --quiet").start()
    let searches = try lines.map { try workq("\($0) \(filter)").start() }
    try expect(workq("move q other --dry-run").run().status, equals: 0, "without a filter, nothing is sought")
    try #expect(purge.end().error.contains("so tasks may remain"))
    for (line, search) in zip(lines, searches) { try expect(search.end().status, equals: 75, "\(line)") }
  }

  @Test(.long) func `behind a suspended reader, purge warns, and leaves the tasks that came during its wait`()
    throws
  {
    try fill("--type classic")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let first = try startSlowly("peek q --count all --heartbeat 0", through: proxy)
    first.signal(SIGSTOP)
    defer { first.signal(SIGKILL) }
    let purge = try workq("purge q --force").inTerminal().start()
    try purge.waitForOutput("waiting for another command")
    try publish(["late"], to: "q", at: host.broker)
    let result = try purge.end()
    #expect(result.status == 0)
    #expect(result.output.contains("so tasks may remain"))
    try expect(tasks(in: "q"), equals: ["late"])
  }

  @Test(.long, arguments: [false, true])
  func `purge --all takes no parked task from a reader, and none that came during a wait in vain`(
    isStuck: Bool
  ) throws {
    try fill("--type classic")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let reader = try startSlowly("peek q --count 1000 --heartbeat 0", through: proxy)
    reader.signal(SIGSTOP)
    defer { reader.signal(SIGKILL) }
    try expectWaiting(in: "q", at: host.broker, equals: 100)
    let purge = try workq("purge other --all --failed-queue q --force").inTerminal().start()
    try purge.waitForOutput("waiting for another command")
    try expect(host.broker.taskCount(in: "q"), equals: numbers.count)
    try publish(["late"], to: "q", at: host.broker)
    proxy.set(.normal)
    if !isStuck { reader.signal(SIGCONT) }
    try expect(purge.end().output.contains("so tasks may remain"), equals: isStuck)
    try expect(tasks(in: "q").last, equals: isStuck ? "late" : nil)
  }

  @Test(arguments: ["classic", "quorum"], [false, true])
  func `purge --all leaves delayed tasks to their reader, unless a worker could start them`(
    type: String, hasWorker: Bool
  ) throws {
    try host.sh("workq declare q --type \(type); seq 1100 | workq publish --lines -q q --delay 40d")
    let delayed = delayQueue(of: "q", by: .seconds(40 * 86_400))
    let worker = try hasWorker ? workq("work q -v -- true").start() : nil
    defer { worker?.signal(SIGKILL) }
    try worker?.wait(for: .consuming)
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let reader = try startSlowly("peek \(delayed) --count 1000", through: proxy, reading: delayed)
    let purge = try workq("purge q --all --delay all --force").inTerminal().start()
    try purge.waitForOutput("waiting for another command")
    try expect(host.broker.taskCount(in: delayed) < 1100, equals: hasWorker)
    proxy.set(.normal)
    try expect(reader.end().status, equals: 0)
    try #expect(purge.end().output.contains("\(delayed): 1100 removed"))
  }

  @Test(.everyVersion) func `a plain purge waits for the tasks that a reader holds`() throws {
    try fill("--type classic")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let reader = try startSlowly("peek q --count 1000", through: proxy)
    let purge = try workq("purge q --force").inTerminal().start()
    try purge.waitForOutput("waiting for another command")
    try expect(host.broker.taskCount(in: "q") <= 1000, equals: true, "no worker can start the other tasks")
    proxy.set(.normal)
    try expect(reader.end().status, equals: 0)
    try #expect(purge.end().output.hasSuffix("q: 1100 removed\r\n"))
  }

  @Test(.everyVersion) func `an auto-delete queue with a generated name survives`() throws {
    let result = try host.sh(
      """
      queue=$(/usr/bin/python3 -c 'import os, pika
      channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
      print(channel.queue_declare("", durable=True, auto_delete=True).method.queue)')
      seq 20 | workq publish -l -q "$queue"
      for round in 1 2; do workq peek "$queue" --count all --json | wc -l; done
      """)
    #expect(result.outputLines == ["20", "20"])
  }

  @Test(.everyVersion) func `a queue that vanishes during a reading is an error`() throws {
    try fill("--auto-delete")
    try host.withUser(configure: "^$", write: ".*", read: ".*") { user in
      let result = try workq("peek q --count 1").at(user).run()
      #expect(result.status == 78)
      #expect(result.error.contains("deleted during the reading"), "\(result.error)")
      #expect(result.output.contains("'1'"))
    }
  }

  @Test(arguments: [true, false])
  func `a signal or a lost connection during a filtered purge leaves all other tasks`(isSignal: Bool) throws {
    try fill("--type quorum")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let purge = try startSlowly("purge q --grep 7 --force", through: proxy)
    if isSignal { purge.signal(SIGTERM) } else { proxy.cut() }
    proxy.set(.normal)
    let result = try purge.end()
    #expect(result.status == (isSignal ? 128 + SIGTERM : 69))
    #expect(result.error.contains("removed up to"))
    try waitUntil("the tasks are back") {
      try consumers(of: "q", at: host.broker) == 0 && waiting(in: "q", at: host.broker) > 800
    }
    try expect(workq("purge q --grep 7 --force").succeed().error, equals: "")
    try expect(tasks(in: "q"), equals: numbers.filter { !$0.contains("7") })
  }
}
