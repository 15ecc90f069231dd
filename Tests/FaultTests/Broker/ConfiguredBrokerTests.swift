import Foundation
import TestSupport
import Testing

/// Runs an ordinary day of every subcommand on brokers that somebody else has configured.
///
/// The settings imitate what providers document, and what companies commonly do.
@Suite(.live, .long, .everyVersion) struct ConfiguredBrokerTests {
  /// These are the limits and the policy of CloudAMQP's shared plans.
  @Test func `a day passes with 20 connections and 100 queues`() throws {
    let host = try OwnVirtualHost()
    try Broker.shared.limit(virtualHost: host.name, "max-connections", to: 20)
    try Broker.shared.limit(virtualHost: host.name, "max-queues", to: 100)
    let policy = #"{"max-length": 10000, "expires": 2419200000}"#
    try Broker.shared.setPolicy("plan", policy, for: ".*", priority: 0, in: host.name)
    try OrdinaryDay(at: host.broker).run()
    withExtendedLifetime(host) {}
  }

  @Test func `a day passes with quorum as the default type, and without deprecated features`() throws {
    // RabbitMQ has deprecated features from 3.13 on, and reads this setting only at startup.
    let features = [
      "transient_nonexcl_queues", "global_qos", "queue_master_locator", "classic_queue_mirroring",
    ]
    let denied = features.map { "\($0) => false" }.joined(separator: ", ")
    let server = try Broker.start { directory in
      try "[{rabbit, [{permit_deprecated_features, #{\(denied)}}]}].".write(
        toFile: "\(directory)/advanced.config", atomically: true, encoding: .utf8)
    }
    defer { try? server.stop() }
    try server.addVirtualHost("company", defaultQueueType: "quorum")
    let broker = server.with(url: server.url.replacing("%2f", with: "company"))
    if try server.version >= RabbitMQVersion(3, 13) {
      let refusal = #expect(throws: Program.Failed.self) {
        try Peer.declare("transient", "{}", durable: false, at: server)
      }
      #expect(refusal?.description.contains("deprecated") == true, "\(String(describing: refusal))")
    }
    try OrdinaryDay(at: broker).run()
    try expect(server.queueTypes(in: "company")[OrdinaryDay.queue], equals: "quorum")
  }

  /// The user has the permissions of docs/hosted-brokers.md, which cover neither the registry nor `workq.flush.*`.
  @Test func `a day passes for a user who may use one prefix of names`() throws {
    let host = try OwnVirtualHost()
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "secret", configure: "^$", write: "^$", read: "^$")
    defer { try? Broker.shared.deleteUser(user) }
    let page = try String(
      contentsOfFile: "\(TestEnvironment.repository)/docs/hosted-brokers.md", encoding: .utf8)
    let shown = try #require(page.firstMatch(of: /set_permissions team '([^']*)' '([^']*)' '([^']*)'/))
    try Broker.shared.setPermissions(
      of: user, configure: String(shown.1), write: String(shown.2), read: String(shown.3), in: host.name)
    let url = host.broker.url.replacing("guest:guest@", with: "\(user):secret@")
    // RabbitMQ 4.3 does not tell this user that there is no registry, so `wait` needs it turned off.
    let usesRegistry = try Broker.shared.version < RabbitMQVersion(4, 3)
    try OrdinaryDay(at: host.broker.with(url: url), usesRegistry: usesRegistry).run()
    let names = try Broker.shared.queueTypes(in: host.name).keys
    #expect(names.filter { !$0.hasPrefix("team.") } == [])
  }
}

/// A day on which a team uses every subcommand, while two workers run its tasks.
private final class OrdinaryDay {
  static let queue = "team.pictures"
  private static let retryDelay = ["--retry-delay", "300ms"]
  /// The workers' command, which appends each task that is done to the file `done`.
  private static let taskScript = """
    cd "$0" && task=$(cat)
    case $task in
      flaky) [ "$WORKQ_ATTEMPT" = 2 ] || exit 1 ;;
      broken) [ -e fixed ] || exit 65 ;;
      endless) [ -e fixed ] || { touch started; exec sleep 600; } ;;
    esac
    echo "$task" >>done
    """

  private let broker: Broker
  private let usesRegistry: Bool
  private let queue = OrdinaryDay.queue
  private let directory: ScratchDirectory
  private var usedSubcommands: Set<String> = []

  init(at broker: Broker, usesRegistry: Bool = true) throws {
    directory = try ScratchDirectory()
    self.broker = broker
    self.usesRegistry = usesRegistry
  }

  func run() throws {
    try publishAndInspect()
    let workers = try (1...2).map { _ in
      try workq(["work", queue] + Self.retryDelay + ["--", "sh", "-c", Self.taskScript, directory.path])
        .start()
    }
    try waitUntil("both workers consume") { try consumers(of: queue, at: broker) == 2 }
    try waitForTasks()
    try cancelAndRepair()
    for worker in workers { try stop(worker) }
    let done = try String(contentsOfFile: "\(directory.path)/done", encoding: .utf8).split(separator: "\n")
    #expect(done.sorted() == ["awaited", "broken", "delayed", "endless", "flaky", "once", "plain"])
    try call()
    try moveAndPurge()

    let help = try Program.workq("-h").succeed().output
    let subcommands = help.matches(of: #/(?m)^  ([a-z]+)  /#).map { String($0.1) }
    #expect(usedSubcommands == Set(subcommands))
  }

  private func publishAndInspect() throws {
    try succeed(["declare", queue])
    try succeed(["publish", "-q", queue, "--lines"], input: "plain\nflaky\nbroken\n")
    for _ in 1...2 { try succeed(["publish", "-q", queue, "--once-per", "1h", "once"]) }
    try succeed(["publish", "-q", queue, "--delay", "300ms", "delayed"])
    try waitUntil("status counts all tasks") {
      try succeed(["status", queue, "--json"]).containsWhole(#""waiting":5"#)
    }
    try expect(bodies(in: queue), equals: ["plain", "flaky", "broken", "once", "delayed"])
  }

  private func waitForTasks() throws {
    try succeed(["publish", "-q", queue, "--wait", "awaited"])
    let wait = try workq(["wait", queue] + Self.retryDelay).run()
    #expect(wait.status == 1, "a task is parked: \(wait.error)")
    let failed = try succeed(["failed", queue])
    #expect(failed.contains("exit status 65"), "\(failed)")
  }

  private func cancelAndRepair() throws {
    try succeed(["publish", "-q", queue, "--message-id", "endless-task", "endless"])
    try waitUntil("the task runs") { FileManager.default.fileExists(atPath: "\(directory.path)/started") }
    let running = try succeed(["ps", queue, "--json"])
    #expect(running.contains("endless-task"), "\(running)")
    try succeed(["cancel", queue, "endless-task"])
    try succeed(["pause", queue, "--", "touch", "\(directory.path)/fixed"])
    try expect(succeed(["retry", queue]), equals: "\(queue).failed -> \(queue): 2 moved\n")
    try succeed(["wait", queue] + Self.retryDelay)
  }

  private func call() throws {
    try succeed(["declare", "team.upper"])
    let worker = try workq(["work", "team.upper", "--reply", "--", "tr", "a-z", "A-Z"]).start()
    try expect(succeed(["call", "-q", "team.upper", "hello"]), equals: "HELLO")
    try stop(worker)
  }

  private func moveAndPurge() throws {
    try succeed(["declare", "team.later"])
    try succeed(["publish", "-q", queue, "late"])
    try succeed(["move", queue, "team.later"])
    try expect(bodies(in: "team.later"), equals: ["late"])
    try succeed(["purge", "--force", "team.later"])
    try expect(bodies(in: "team.later"), equals: [])
    try succeed(["purge", "--force", "--delete", "--all", "team.later"])
    try expect(exists("team.later", at: broker), equals: false)
  }

  private func workq(_ arguments: [String]) -> Program {
    usedSubcommands.insert(arguments[0])
    var program = Program.workq(arguments).at(broker)
    if !usesRegistry { program.environment["WORKQ_QUEUE_LIST"] = "off" }
    return program
  }

  /// Runs a subcommand that must exit with 0, and returns its stdout.
  @discardableResult
  private func succeed(_ arguments: [String], input: String? = nil) throws -> String {
    try workq(arguments).succeed(input: input.map { Array($0.utf8) }).output
  }

  private func bodies(in queue: String) throws -> [String] {
    try succeed(["peek", queue, "--json"]).matches(of: /"body":"([^"]*)"/).map { String($0.1) }
  }

  /// Stops a worker, which must not have reported that the broker has refused anything.
  private func stop(_ worker: RunningProgram) throws {
    worker.signal(SIGTERM)
    let end = try worker.end()
    #expect(end.status == 0, "\(end.error)")
    #expect(!end.error.contains(/REFUSED|NOT_ALLOWED|PRECONDITION_FAILED|connection lost/), "\(end.error)")
  }
}
