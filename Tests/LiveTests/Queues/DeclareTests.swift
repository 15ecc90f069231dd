import AMQP
import Foundation
import TestSupport
import Testing
import WorkQueue

@Suite(.live) struct DeclareTests {
  private func declare(_ arguments: String...) throws -> Program.Result {
    try Program.workq(["declare"] + arguments).run()
  }

  @Test func `each question about a queue gets its own answer, and a refusal disturbs no task`() throws {
    let one = freshQueue()
    let two = freshQueue()
    try publish(["a"], to: one)
    try publish(["b", "c"], to: two)
    let connection = try Connection.open(to: Address(url: Broker.shared.url), options: Connection.Options())
    try connection.get(queue: one)
    let questions = [QueueRequest.declarePassive(two), .declarePassive("\(one).missing")]
    for question in questions { try connection.send(question) }
    try expect(connection.status(ofQueue: "\(two).missing")?.readyCount, equals: nil)
    var answers: [String] = []
    var task: Delivery?
    while answers.count < questions.count || task == nil {
      switch try connection.nextEvent(within: .seconds(30)) {
      case .queueResponse(let question, .success(let status)):
        answers.append("\(question.operation): \(status.readyCount)")
      case .queueResponse(let question, .failure(let error)):
        answers.append("\(question.operation): \(error.kind)")
      case .getResponse(let got): task = got
      case nil: throw Program.Failed(message: "no answer came")
      default: break
      }
    }
    #expect(
      Set(answers) == ["inspect queue '\(two)': 2", "inspect queue '\(one).missing': notFound"])
    let session = connection.session
    #expect(task?.tag.session == session, "the task is still ours")
    connection.close()
  }

  /// Options of `declare`, and the arguments with which another client declares an equal queue.
  @Test(
    .everyVersion,
    arguments: [
      (["--type", "stream"], #"{"x-queue-type": "stream"}"#),
      (["--type", "quorum", "--delivery-limit", "7"], #"{"x-queue-type": "quorum", "x-delivery-limit": 7}"#),
      (
        [
          "--type", "classic", "--max-length", "5", "--max-bytes", "64k", "--message-ttl", "1m", "--expires",
          "1h", "--overflow", "reject-publish", "--max-priority", "5", "--single-active-consumer",
          "--dead-letter", "dead", "--arg", "x-queue-mode=lazy",
        ],
        """
        {"x-queue-type": "classic", "x-max-length": 5, "x-max-length-bytes": 65536, "x-message-ttl": 60000,
         "x-expires": 3600000, "x-overflow": "reject-publish", "x-max-priority": 5,
         "x-single-active-consumer": true, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
         "x-queue-mode": "lazy"}
        """
      ),
    ])
  func `declare creates a queue with the given properties and accepts it again`(
    options: [String], arguments: String
  ) throws {
    let queue = freshQueue()
    if options.contains("stream") {
      // The count that this declare prints is not reliable yet.
      try Program.workq(["declare", queue] + options).succeed()
      try waitUntilCountedAsEmpty(stream: queue)
    }
    for _ in 1...2 {
      let result = try Program.workq(["declare", queue] + options).run()
      #expect(result.status == 0, "\(result.error)")
      #expect(result.output == "\(queue): 0 waiting, 0 consumers\n", "\(result.error)")
    }
    try Peer.declare(queue, arguments)  // throws when the properties differ
    try expect(declare(queue).status, equals: 0)
  }

  @Test(.everyVersion) func `declare creates transient and auto-delete queues, and reports a mismatch`()
    throws
  {
    let queue = freshQueue()
    try expect(declare("--transient", queue).status, equals: 0)
    try Peer.declare(queue, "{}", durable: false)
    let auto = freshQueue()
    try expect(declare("--auto-delete", auto).status, equals: 0)
    let refused = try declare("--durable", auto)
    #expect(refused.status == 78)
    #expect(refused.error.contains("its --auto-delete is 'true' ("))
  }

  /// With the long queue name, the broker truncates its error text before the values that differ.
  @Test(.everyVersion, arguments: [("", "'5'"), (String(repeating: "-long", count: 25), "different")])
  func `declare names a property that differs, and how the queue can be used`(end: String, value: String)
    throws
  {
    let queue = freshQueue() + end
    try Peer.declare(queue, #"{"x-max-length": 5}"#)
    let result = try declare("--max-length", "6", queue)
    #expect(result.status == 78)
    #expect(result.output == "")
    let advice =
      "its --max-length is \(value) (to change it, add --recreate"
    #expect(result.error.contains(advice), "\(result.error)")
    #expect(result.error.hasSuffix("; to use it as it is: workq declare \(queue))\n"), "\(result.error)")
  }

  @Test(.everyVersion, arguments: [("classic", "quorum"), ("quorum", "stream"), ("stream", "classic")])
  func `declare reports a mismatch when the queue has another type`(type: String, other: String) throws {
    let queue = freshQueue()
    try expect(declare("--type", type, queue).status, equals: 0)
    let result = try declare("--type", other, queue)
    #expect(result.status == 78)
    #expect(result.error.contains("its --type is '\(type)'"), "\(result.error)")
  }

  @Test(
    .everyVersion,
    arguments: [
      (["--dead-letter=lost"], ["--durable"], "--dead-letter is 'lost'"),
      (["--dead-letter=lost"], ["--dead-letter=other"], "--dead-letter is 'lost'"),
      (["--durable"], ["--dead-letter"], "--dead-letter is not set"),
      (["--arg", "x-dead-letter-exchange=dlx"], ["--durable"], "x-dead-letter-exchange is 'dlx'"),
      (["--arg", "x-dead-letter-exchange="], ["--durable"], "x-dead-letter-exchange is ''"),
      (["--arg", "x-dead-letter-exchange="], ["--dead-letter"], "x-dead-letter-routing-key is not set"),
      (["--message-ttl", "90s"], ["--durable"], "--message-ttl is '90s'"),
      (["--expires", "2h"], ["--expires", "1h"], "--expires is '2h'"),
    ])
  func `declare names a difference with the value that its option would have`(
    existing: [String], requested: [String], difference: String
  ) throws {
    // The broker truncates its error text after 255 bytes, so a long name would cut off the value.
    let queue = freshQueue("differs")
    try Program.workq(["declare", queue] + existing).succeed()
    let result = try Program.workq(["declare", queue] + requested).run()
    #expect(result.status == 78)
    #expect(result.error.contains("its \(difference) ("), "\(result.error)")
  }

  @Test(
    .everyVersion,
    arguments: [
      ("classic", ["--type", "quorum", "--expires", "1h"], true),
      ("classic", ["--arg", "x-queue-type=quorum", "--arg", "x-expires:=3600000"], true),
      ("quorum", ["--expires", "1h"], true), ("quorum", ["--type", "classic", "--expires", "1h"], false),
      ("classic", ["--expires", "1h"], false), ("classic", ["--type", "quorum"], false),
      ("classic", ["--type", "quorum", "--expires", "1h", "--quiet"], false),
    ])
  func `declare warns about a quorum queue that expires`(defaultType: String, options: [String], warns: Bool)
    throws
  {
    let host = freshQueue("host")
    try Broker.shared.addVirtualHost(host, defaultQueueType: defaultType)
    let broker = Broker.shared.with(url: Broker.shared.url.replacing("%2f", with: host))
    let result = try Program.workq(["declare", "jobs"] + options).at(broker).succeed()
    #expect(result.error.contains("'jobs' is a quorum queue with --expires") == warns, "\(result.error)")
  }

  /// Every way in which the broker refuses to create a queue (406).
  @Test(
    .everyVersion,
    arguments: [
      (["--type", "quorum", "--arg", "x-max-priority:=300"], "x-max-priority (--max-priority)"),
      (["--type", "stream", "--message-ttl", "1s"], "x-message-ttl (--message-ttl)"),
      (["--expires", "0"], "x-expires (--expires)"), (["--arg", "x-message-ttl=5"], "expected integer"),
      (["--arg", "x-queue-type=odd"], "x-queue-type (--type)"),
      (["--arg", "x-queue-type=quorum", "--transient"], "non-durable"),
      (["--arg", "x-dead-letter-routing-key=k"], "routing_key_but_no_dlx"),
    ])
  func `declare reports why the broker refuses an argument, and creates no queue`(
    options: [String], reason: String
  ) throws {
    let queue = freshQueue()
    let result = try Program.workq(["declare", queue] + options).run()
    #expect(result.status == 78, "\(result.error)")
    #expect(result.error.contains(reason), "\(result.error)")
    try expect(exists(queue), equals: false)
  }

  @Test func `exits with 77 for a reserved name (403) and with 75 for an exclusive queue (405)`() throws {
    let reserved = try declare("amq.mine")
    #expect(reserved.status == 77)
    #expect(reserved.error.contains("reserved prefix"))
    let queue = freshQueue()
    let holder = try Peer.holder(ofExclusive: queue)
    try holder.waitForOutput("ready")
    let locked = try declare(queue)
    #expect(locked.status == 75)
    #expect(locked.error.contains("exclusive access to locked queue"))
    try expect(Program.workq("status", queue).run().status, equals: 75)
  }

  @Test func `commands exit with 77 and lose no task when the user lacks permissions (403)`() throws {
    let queue = freshQueue()
    let other = freshQueue()
    let user = "user\(UUID().uuidString.prefix(8))"
    try expect(declare(queue, other).status, equals: 0)
    try expect(Program.workq("publish", "-q", queue, "one").run().status, equals: 0)
    try Broker.shared.addUser(user, password: "secret", configure: "^$", write: "^$", read: "^$")
    defer { try? Broker.shared.deleteUser(user) }
    let poor = Broker.shared.with(url: Broker.shared.url.replacing("guest:guest", with: "\(user):secret"))
    for arguments in [
      ["declare", freshQueue()], ["declare", "--bind", "amq.direct:k", queue], ["purge", "--force", queue],
      ["purge", "--force", "--delete", queue], ["peek", queue], ["move", queue, other],
    ] {
      let result = try Program.workq(arguments).at(poor).run()
      #expect(result.status == 77, "\(arguments): \(result.error)")
      #expect(result.error.contains("ACCESS_REFUSED"), "\(arguments): \(result.error)")
      #expect(!result.error.contains("secret"))
    }
    // Now the user may read from queues, but not publish.
    try Broker.shared.setPermissions(of: user, configure: "^$", write: "^$", read: ".*")
    let move = try Program.workq("move", queue, other).at(poor).run()
    #expect(move.status == 77, "\(move.error)")
    #expect(move.error.contains("cannot publish"), "\(move.error)")
    try expectWaiting(in: queue, equals: 1)
    try expectEmpty(other)
  }

  @Test(.everyVersion) func `declare says that it cannot change the consumer timeout of an existing queue`()
    throws
  {
    let version = try Broker.shared.version
    let queue = freshQueue() + ".a+b"
    try Program.workq("declare", queue, "--type", "quorum").succeed()
    let arguments = [queue, "--type", "quorum", "--consumer-timeout", "2h"]
    let result = try Program.workq(["declare"] + arguments).run()
    guard version < RabbitMQVersion(4, 3) else { return #expect(result.status == 78, "\(result.error)") }
    #expect(result.status == 0)
    let policy = #"\.a\+b$' '{"consumer-timeout":7200000}')"#
    #expect(
      result.error.contains(version < RabbitMQVersion(3, 12) ? "needs 3.12" : policy), "\(result.error)")
    #expect(result.error.contains("'Add a policy later'") == (version >= RabbitMQVersion(3, 12)))
    try expect(Program.workq(["declare", "--quiet"] + arguments).succeed().error, equals: "")
  }

  @Test(.everyVersion) func `declare reports options that the broker's version does not support`() throws {
    let version = try Broker.shared.version
    let classic = try declare("--type", "classic", "--consumer-timeout", "1h", freshQueue())
    let isRefused = version >= RabbitMQVersion(4, 3)
    #expect(classic.status == (isRefused ? 78 : 0))
    if version < RabbitMQVersion(3, 12) {
      #expect(classic.error.contains("RabbitMQ \(version) ignores --consumer-timeout, which needs 3.12"))
    } else if isRefused {
      #expect(classic.error.contains("(--consumer-timeout)"), "\(classic.error)")
    } else {
      #expect(classic.error == "")
    }
    let quorum = try declare("--type", "quorum", "--max-priority", "3", freshQueue())
    #expect(quorum.status == 78)
    #expect(quorum.error.contains("(--max-priority)"), "\(quorum.error)")
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `declare --dead-letter creates the failed queue, which receives expired tasks`(type: String) throws {
    let queue = freshQueue()
    try expect(declare("--type", type, "--dead-letter", "--message-ttl", "1ms", queue).status, equals: 0)
    try expect(Program.workq("publish", "-q", queue, "late").run().status, equals: 0)
    try waitUntil("the task is dead-lettered") { try waiting(in: "\(queue).failed") == 1 }
    try expectEmpty(queue)
    try expect(Broker.shared.queueTypes()["\(queue).failed"], equals: type)
  }

  @Test func `--bind binds the queue to an exchange, and exits with 78 when that does not exist`() throws {
    let queue = freshQueue()
    let key = UUID().uuidString
    try expect(declare("--bind", "amq.direct:\(key)", "--bind", "amq.fanout:", queue).status, equals: 0)
    let publish = Peer.amqp("publish", "-e", "amq.direct", "-r", key, "-b", "routed")
    try expect(publish.run().status, equals: 0)
    try waitUntil("the message arrives") { try waiting(in: queue) >= 1 }
    let missing = try declare("--bind", "no.such.exchange:k", queue)
    #expect(missing.status == 78)
    #expect(missing.error.contains("no exchange 'no.such.exchange'"))
    #expect(missing.error.contains("create the exchange first"))
  }

  @Test(arguments: ["classic", "quorum"])
  func `--bind splits at the first colon behind an exchange that exists`(type: String) throws {
    let host = try OwnVirtualHost()
    try host.sh(
      """
      /usr/bin/python3 -c 'import os, pika
      channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
      for name in "Shop:Ordered", "logs", "logs:user": channel.exchange_declare(name, "direct")'
      workq declare q --type \(type) --max-length 9 --bind Shop:Ordered:
      workq publish -e Shop:Ordered -r '' a
      workq declare q --type \(type) --recreate --force --bind Shop:Ordered:eu:1 --bind logs:user:created
      workq publish -e Shop:Ordered -r eu:1 b; workq publish -e logs -r user:created c
      """)
    try expect(drain("q", at: host.broker).map(\.text), equals: ["a", "b", "c"])
    try host.withUser(configure: "^q$", write: "^q$", read: "^(q|Shop:Ordered)$") { user in
      try Program.workq("declare", "q", "--bind", "Shop:Ordered:").at(user).succeed()
    }
    let missing = try host.workq("declare", "q", "--bind", "Shop:Paid:").run()
    #expect(missing.status == 78)
    #expect(missing.error.contains("also tried 'Shop:Paid'"), "\(missing.error)")
  }

  @Test(arguments: [[], ["--dead-letter", "--type", "quorum"], ["--type", "classic"]])
  func `declares a retry queue so that its tasks return to the work queue`(options: [String]) throws {
    let queue = freshQueue()
    let retries = "\(queue).retry.100ms"
    let result = try Program.workq(["declare"] + options + [queue, retries]).run()
    #expect(result.status == 0, "\(result.error)")
    try publish(["a"], to: retries)
    try waitUntil("the task is back") { try waiting(in: queue) == 1 }
    // A worker accepts the queue.
    let options = ["--drain", "--wait-for-retries", "--retry-delay", "100ms", "--max-attempts", "2"]
    let work = try worker(queue, options, script: "[ $WORKQ_ATTEMPT = 2 ]").run()
    #expect(work.status == 0, "\(work.error)")
  }

  @Test func `declare accepts several queues, and --check reports the one that is missing`() throws {
    let queues = [freshQueue(), freshQueue(), freshQueue()]
    try expect(Program.workq(["declare"] + queues[..<2]).run().outputLines.count, equals: 2)
    let check = try Program.workq(["declare", "--check", "--json"] + queues).run()
    #expect(check.status == 78)
    #expect(check.outputLines.count { $0.contains(#""queue":"#) } == 2)
    #expect(check.outputLines.last?.hasPrefix(#"{"code":78,"error":""#) == true, "\(check.output)")
    #expect(check.error.contains("no such queue: '\(queues[2])'"))
    #expect(check.outputLines[0].contains(#""created":false"#))
  }

  @Test(
    .everyVersion,
    arguments: [
      ("{}", "classic"),
      (#"{"x-message-ttl": 5, "x-max-priority": 3, "x-single-active-consumer": true}"#, "classic"),
      (#"{"x-queue-type": "quorum", "x-delivery-limit": 3}"#, "quorum"),
      (#"{"x-queue-type": "stream"}"#, "stream"),
      (nil, nil),
    ] as [(String?, String?)])
  func `finds the type of a queue without creating the queue`(arguments: String?, type: String?) throws {
    let connection = try Connection.open(to: Address(url: Broker.shared.url), options: Connection.Options())
    let queue = freshQueue()
    if let arguments { try Peer.declare(queue, arguments) }
    try expect(connection.detectType(ofQueue: queue)?.rawValue, equals: type)
    let exists = try connection.status(ofQueue: queue) != nil
    #expect(exists == (arguments != nil))
    connection.close()
  }
}
