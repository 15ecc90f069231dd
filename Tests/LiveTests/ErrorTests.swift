import TestSupport
import Testing

/// Each kind of failure: its exit code and its message of one line.
@Suite(.live) struct ErrorTests {
  /// Runs `workq publish` against a URL, and checks what every failure has in common.
  ///
  /// - Returns: the exit code, and the message without "workq: " and the end of the line.
  private func publish(_ options: String..., to url: String) throws -> (status: Int32, message: String) {
    var program = Program.workq(["publish"] + options + ["task"])
    program.environment["AMQP_URL"] = url
    let result = try program.run()
    #expect(result.output == "")
    #expect(result.error.hasPrefix("workq: "))
    #expect(result.error.hasSuffix("\n"))
    #expect(result.error.split(separator: "\n").count == 1, "\(result.error)")
    return (result.status, String(result.error.dropFirst("workq: ".count).dropLast()))
  }

  private var port: Int { Broker.shared.port }

  @Test(.everyVersion) func `exits with 69 or 77 and a hint when it cannot connect or log in`() throws {
    let host = "127.0.0.1:\(port)"
    let cases: [(url: String, status: Int32, message: String)] = [
      (
        "amqp://127.0.0.1:1", 69,
        "127.0.0.1:1/: cannot connect: Connection refused "
          + "(is RabbitMQ running there? to use another broker, set --url or WORKQ_URL)"
      ),
      (
        "amqps://\(host)", 69,
        "\(host)/: cannot connect: the server there does not use TLS (is this the AMQP port, usually 5672, "
          + "or 5671 for amqps? to use another broker, set --url or WORKQ_URL)"
      ),
      (
        "amqp://guest:hunter2@\(host)", 77,
        "\(host)/: cannot log in: ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. "
          + "For details see the broker logfile. (check the user, the password, the virtual host, and the "
          + "user's permissions there)"
      ),
      (
        "amqp://:hunter2@\(host)", 77,
        "\(host)/: cannot log in: ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. "
          + "For details see the broker logfile; the user name is empty (check the user, the password, the "
          + "virtual host, and the user's permissions there)"
      ),
    ]
    for (url, status, message) in cases {
      let result = try publish(to: url)
      #expect(result.status == status)
      #expect(result.message == message)
    }
    let (status, message) = try publish(to: "amqp://\(host)/nope")
    #expect(status == 77)
    #expect(message.hasPrefix("\(host)/nope: cannot log in: NOT_ALLOWED - vhost nope not found ("))
  }

  @Test(arguments: [
    ("c.sendall(b'SSH-2.0-OpenSSH\\r\\n'); c.recv(99)", "invalid AMQP data"),
    ("c.recv(99); c.close()", "the broker closed the connection"),
    ("c.recv(99)", "no answer in time"),
  ])
  func `exits with 69 and a hint when the peer is not a broker`(behaviour: String, reason: String) throws {
    let script = """
      import socket
      s = socket.create_server(("127.0.0.1", 0))
      print(s.getsockname()[1], flush=True)
      connections = []
      while True:
          c, _ = s.accept()
          connections.append(c)
          \(behaviour)
      """
    let listener = try Program("/usr/bin/python3", ["-c", script]).start()
    try listener.waitForOutput("\n")
    let port = listener.output.dropLast()
    let timeout = reason == "no answer in time" ? "1s" : "1m"
    let (status, message) = try publish("--connect-timeout", timeout, to: "amqp://127.0.0.1:\(port)")
    #expect(status == 69)
    #expect(
      message == """
        127.0.0.1:\(port)/: cannot log in: \(reason) \
        (is this the AMQP port, usually 5672, or 5671 for amqps? to use another broker, set --url or \
        WORKQ_URL)
        """)
  }

  @Test func `exits with 64 when AMQP_URL is invalid`() throws {
    let (status, message) = try publish(to: "amqp://guest:hunter2@h:x")
    #expect(status == 64)
    #expect(message == "AMQP_URL: not a broker's URL: its port is not a number from 1 to 65535")
  }

  @Test func `exits with 69 when the host name cannot be resolved`() throws {
    let (status, message) = try publish(to: "amqp://no-such-host.invalid")
    #expect(status == 69)
    // The resolver's reason is not checked, because it is different on a machine without a network.
    let start = "no-such-host.invalid:5672/: cannot look up 'no-such-host.invalid': "
    #expect(message.hasPrefix(start))
    #expect(message.hasSuffix(" (check the host in --url or WORKQ_URL)"))
  }

  @Test func `exits with 69 and names each broker when all of several brokers are unreachable`() throws {
    let (status, message) = try publish(to: "amqp://127.0.0.1:1,amqp://127.0.0.1:2/v")
    #expect(status == 69)
    #expect(
      message.hasPrefix(
        """
        127.0.0.1:1/, 127.0.0.1:2/v: cannot connect to any of these brokers: 127.0.0.1:1/: Connection \
        refused; 127.0.0.1:2/v: Connection refused (
        """))
  }

  @Test func `publishes to the next broker, and reports nothing, when the first is unreachable`() throws {
    let queue = try emptyQueue()
    let publish = Program.workq("publish", "-u", "amqp://127.0.0.1:1,\(Broker.shared.url)", "-q", queue, "x")
    let result = try publish.run()
    #expect(result.status == 0)
    #expect(result.error == "")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [
    (["move", "a", "b", "c"], "move needs two queues (workq move FROM TO)"),
    (["move", "nightly"], "move needs two queues (workq move FROM TO)"),
    (
      ["retry", "a", "b"],
      "retry takes 1 queue, not 'a' and 'b' (to choose tasks by their text, write --grep b; by their ids, --id b)"
    ),
    (["failed", "a", "b"], "failed takes 1 queue, not 'a' and 'b' (see 'workq failed --help')"),
    (
      ["logs"],
      "there is no subcommand 'logs' (for a file with each task's output, use 'workq work --output-dir "
    ),
    (["save"], "there is no subcommand 'save' (see 'Save a queue to a file' in docs/recipes.md)"),
    (["failed", "--failed-queue", ""], "--failed-queue: a queue's name is empty"),
    (
      ["work", "./resize"],
      "unexpected argument './resize' (for a queue, add a command: work ./resize -- COMMAND; for a command, "
    ),
    (["purge", "task_queue"], "purge removes tasks permanently, "),
    (["call", "--lines", "word"], ""), (["call", "--timeout", "0", "x"], ""), (["call"], ""),
  ])
  func `exits with 64 and a one-line hint when an argument is wrong`(arguments: [String], start: String)
    throws
  {
    let result = try Program.workq(arguments).run()
    #expect(result.status == 64)
    #expect(result.output == "")
    #expect(result.error.hasPrefix("workq: \(start)"), "\(result.error)")
    #expect(result.error.split(separator: "\n").count == 1)
  }

  @Test func `prints no password when a command fails with --verbose`() throws {
    let places: [(String, status: Int32)] = [
      ("127.0.0.1:1", 69), ("127.0.0.1:\(port)/nope", 77), ("127.0.0.1:x", 64), ("h?hunter=2", 69),
      ("127.0.0.1:1,amqp://guest:hunter2@127.0.0.1:2", 69),
    ]
    let commands = [
      ["publish", "--json", "x"], ["work", "--fake"], ["declare"], ["declare", "--check"],
      ["purge", "--force"],
    ]
    // The pairs cover each command and each kind of failing URL once.
    for ((place, status), command) in zip(places, commands) {
      var program = Program.workq(command + ["--verbose", "-q", freshQueue()])
      program.environment["AMQP_URL"] = "amqp://guest:hunter2@\(place)"
      let result = try program.run()
      #expect(result.status == status, "\(place): \(result.error)")
      #expect(!(result.error + result.output).contains("hunter2"), "\(result.error)")
    }
  }

  @Test func `reads the password from --password-file, and reports a missing file`() throws {
    try Broker.shared.addUser("clerk", password: "hunter2 with blanks")
    let file = try TemporaryFile("hunter2 with blanks\n")
    let arguments = ["--username", "clerk", "--password-file", file.path]
    let queue = freshQueue()
    let good = try Program.workq(["publish", "-v", "-q", queue, "x"] + arguments).run()
    #expect(good.status == 0)
    #expect(!good.error.contains("hunter2"))
    try expectWaiting(in: queue, equals: 1)
    let unreadable = ["--username", "clerk", "--password-file", "/nonexistent"]
    let noFile = try Program.workq(["publish", "x"] + unreadable).run()
    #expect(noFile.status == 66)
    #expect(noFile.error == "workq: cannot read '/nonexistent': No such file or directory\n")
  }
}
