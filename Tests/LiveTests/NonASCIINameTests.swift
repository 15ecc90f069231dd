import Foundation
import TestSupport
import Testing

@testable import WorkQueue

extension Trait where Self == ConditionTrait {
  fileprivate static var hasEncodingFault: Self {
    .enabled(if: try Broker.shared.version >= RabbitMQVersion(3, 12), "RabbitMQ 3.10 encodes every reply")
  }

  fileprivate static var namesMissingQueues: Self {
    .disabled(
      if: try (RabbitMQVersion(3, 12)..<RabbitMQVersion(4, 0)).contains(Broker.shared.version),
      "RabbitMQ 3.12 and 3.13 cannot even say that such a queue is missing")
  }
}

/// Tests queues about which RabbitMQ cannot encode some replies; see `UnencodableReply`.
@Suite(.live, .everyVersion) struct NonASCIINameTests {
  private static let types = ["classic", "quorum"]
  /// This name is so long that even RabbitMQ 4.3 cannot say that such a queue is missing.
  private let longName = String(repeating: "я", count: 110)
  private let advice = "(use an ASCII name"
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func fill(_ queue: String, type: String) throws {
    try Peer.declare(queue, #"{"x-queue-type": "\#(type)"}"#, at: host.broker)
    try publish(["1", "2"], to: queue, at: host.broker)
  }

  @Test(arguments: types) func `a reader waits for the lock`(type: String) throws {
    try fill("aufträge", type: type)
    let lockName = RelatedQueueNames.readingLock(for: "aufträge")
    let lock = try Peer.holder(ofExclusive: lockName, at: host.broker)
    try lock.waitForOutput("ready")
    let reader = try host.workq("peek", "aufträge", "--count", "all", "--json").inTerminal().start()
    try reader.waitForOutput("waiting for another command")
    #expect(!reader.output.contains(#""body""#))
    lock.signal(SIGKILL)
    let result = try reader.end()
    #expect(result.status == 0, "\(result.output)")
    #expect(result.output.ranges(of: #""body""#).count == 2)
  }

  @Test(arguments: types) func `a reader who may not lock reads at once`(type: String) throws {
    try fill("aufträge", type: type)
    // The user's name makes the text of the 403 too long.
    let user = freshQueue("user") + String(repeating: "u", count: 150)
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    try Broker.shared.setPermissions(of: user, configure: "^[^.]*$", write: ".*", read: ".*", in: host.name)
    let login = host.broker.with(url: host.broker.url.replacing("guest:guest@", with: "\(user):secret@"))
    let result = try host.workq("move", "aufträge", emptyTarget(), "--verbose").at(login).succeed()
    let refusal = try Broker.shared.version >= RabbitMQVersion(4, 0) ? "INTERNAL_ERROR" : "ACCESS_REFUSED"
    #expect(result.error.contains("without a lock: \(refusal)"), "\(result.error)")
    try expectWaiting(in: "target", at: host.broker, equals: 2)
  }

  private func emptyTarget() throws -> String {
    try host.workq("declare", "target").succeed()
    return "target"
  }

  @Test(.namesMissingQueues, arguments: [52, 80], ["", "--type quorum", "--type classic"])
  func `readers work although a refusal cannot name the queue`(letterCount: Int, options: String) throws {
    let queue = String(longName.prefix(letterCount))
    let result = try host.sh(
      """
      workq declare \(queue) \(options) >&2; workq declare target >&2; seq 4 | workq publish --lines -q \(queue)
      workq peek \(queue) --count all --json | jq -r .body
      workq move \(queue) target --dry-run >&2; workq purge \(queue) --grep 1 --dry-run >&2
      workq purge \(queue) --grep 2 --force >&2; workq move \(queue) target --grep 3 >&2
      workq declare \(queue) \(options) --recreate >&2
      """)
    #expect(result.outputLines == ["1", "2", "3", "4"])
    try expect(drain(queue, at: host.broker).map(\.text).sorted(), equals: ["1", "4"])
    try expect(drain("target", at: host.broker).map(\.text), equals: ["3"])
  }

  @Test(
    .hasEncodingFault, .namesMissingQueues, arguments: ["--auto-delete", "--type quorum --delivery-limit 0"])
  func `a name that hides a hazard costs no task`(options: String) throws {
    let queue = String(longName.prefix(80))
    try host.sh("workq declare \(queue) \(options); seq 3 | workq publish --lines -q \(queue)")
    try host.sh("workq declare full --type classic --max-length 0 --overflow reject-publish")
    let countsRequeues = try Broker.shared.version < RabbitMQVersion(4, 3)
    try expect(host.workq("peek", queue, "--count", "all").run().status, equals: countsRequeues ? 69 : 0)
    try expect(host.workq("move", queue, "full").run().status, equals: countsRequeues ? 69 : 75)
    try expect(drain(queue, at: host.broker).map(\.text).sorted(), equals: ["1", "2", "3"])
  }

  @Test(.hasEncodingFault, .namesMissingQueues)
  func `a change ends although a refusal cannot name its temporary queue`() throws {
    // Together with the virtual host's name, this one is just short enough for the refusals about the queue itself.
    let queue = String(longName.prefix((98 - host.name.count) / 2))
    try fill(queue, type: "classic")
    try host.workq("declare", queue, "--recreate", "--force").succeed()
    try expect(Broker.shared.queueTypes(in: host.name)[queue + ".converting"], equals: nil)
    try expect(drain(queue, at: host.broker).map(\.text), equals: ["1", "2"])
  }

  @Test(.hasEncodingFault, arguments: types) func `commands end, and blame the name`(type: String) throws {
    try fill(longName, type: type)
    for command in [["wait"], ["status"], ["publish", "--lines", "--delay", "1h", "-q"]] {
      let result = try Program.workq(command + [longName]).at(host.broker).run(input: Array("a\n".utf8))
      #expect(result.status == 69, "\(command): \(result.error)")
      #expect(result.error.contains(advice), "\(command): \(result.error)")
      #expect(!result.error.contains(/try again later|--retry-for/), "\(command): \(result.error)")
    }
  }

  @Test(.hasEncodingFault) func `a refused consume blames the name`() throws {
    try fill(longName, type: "classic")
    try host.withUser(configure: ".*", write: ".*", read: "[.]") { user in
      let result = try host.workq("move", longName, emptyTarget()).at(user).run()
      #expect(result.error.contains(advice), "\(result.error)")
    }
  }

  @Test(.slow, .enabled(if: try Broker.shared.version >= RabbitMQVersion(4, 0), "RabbitMQ 3 encodes umlauts"))
  func `a wait that has counted outlasts three such errors`() throws {
    let queue = "aufträge-der-nächtlichen-läufe-für-köln"
    try fill(queue, type: "classic")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let waiter = try host.workq("wait", queue, "--json", "--url", proxy.url(of: host.broker)).start()
    try waiter.waitForOutput(#""waiting":2"#)
    // The waiter must not see that the queue is missing. Each later count gets a 405 that the broker cannot encode.
    waiter.signal(SIGSTOP)
    try Peer.delete(queue, at: host.broker)
    let holder = try Peer.holder(ofExclusive: queue, at: host.broker)
    try holder.waitForOutput("ready")
    waiter.signal(SIGCONT)
    try waiter.waitForError(advice)
    let connectionCount = proxy.connections
    try waitUntil("the waiter has reconnected three times, with two connections") {
      proxy.connections >= connectionCount + 3 * 2
    }
    waiter.signal(SIGINT)
    try expect(waiter.end().status, equals: 128 + SIGINT)
    withExtendedLifetime(holder) {}
  }

  @Test(.hasEncodingFault, arguments: types) func `a blocked spool warns despite --quiet`(type: String) throws
  {
    try fill(longName, type: type)
    let spool = try ScratchDirectory.inMemory()
    for options in [
      ["-q", longName, "--delay", "1h"], ["-q", "mail"], ["-q", "mail", "--unless-waiting", "1"],
    ] {
      let publish = Program.workq(["publish", "--quiet", "--spool=\(spool.path)"] + options + ["task"])
      let result = try publish.at(host.broker).succeed()
      #expect(result.error.contains(advice), "\(options): \(result.error)")
    }
  }

  @Test(arguments: types) func `a worker moves the tasks to a queue with an ASCII name`(type: String) throws {
    try fill("задачи", type: type)
    try host.sh("workq work задачи --drain --then new -- cat")
    try expect(drain("new", at: host.broker).map(\.text), equals: ["1", "2"])
  }
}
