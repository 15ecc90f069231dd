import Foundation
import TestSupport
import Testing

/// What happens when the password changes while workq runs; the broker leaves open connections alone.
@Suite(.live) final class PasswordChangeTests {
  private let user = freshQueue("user")
  private let queue: String
  private let passwordFile: TemporaryFile
  /// The task "long" runs until the test writes a line to this pipe.
  private let gate: NamedPipe

  init() throws {
    queue = try emptyQueue("password")
    passwordFile = try TemporaryFile("old\n")
    gate = try NamedPipe()
    try Broker.shared.addUser(user, password: "old")
  }

  deinit { try? Broker.shared.deleteUser(user) }

  private var login: [String] { ["--username", user, "--password-file", passwordFile.path] }
  private var script: String { "read task; echo $task; if [ $task = long ]; then read x <'\(gate.path)'; fi" }

  private func changePasswordAtBroker() throws {
    try Broker.shared.changePassword(of: user, to: "new")
  }

  private func changePasswordInFile() throws {
    try "new\n".write(toFile: passwordFile.path, atomically: false, encoding: .utf8)
  }

  @Test func `a worker answers with the new password of its file`() throws {
    try publish(["long"], to: queue)
    let worker = try worker(queue, login, script: script).start()
    try worker.waitForOutput("long")
    try changePasswordInFile()
    try changePasswordAtBroker()
    try waitUntil("ps shows the task", within: 30) {
      try Program.workq("ps", queue).run().output.contains("long")
    }
    try gate.write("\n")
    try Program.workq("wait", queue).succeed()
  }

  private func url(password: String) -> String {
    "amqp://\(user):\(password)@127.0.0.1:\(Broker.shared.port)"
  }

  /// Starts a worker that publishes outputs, and has opened no connection for outputs, completions or answers yet.
  private func startWorker(urlFile: TemporaryFile) throws -> (RunningProgram, next: String) {
    let next = try emptyQueue("next")
    let options = ["-v", "--url-file", urlFile.path, "--max-time", "1h", "--then", next]
    let worker = try worker(queue, options, script: script).start()
    try worker.waitForError("consuming")
    return (worker, next)
  }

  /// Makes the worker publish an output and a completion, and with `answersFirst` answer `ps` before that.
  private func useFurtherConnections(next: String, answersFirst: Bool) throws {
    let publisher = try Program.workq("publish", "--wait", "-q", queue, "long").start()
    if answersFirst {
      try waitUntil("ps shows the task") { try Program.workq("ps", queue).run().output.contains("long") }
    }
    try gate.write("\n")
    try expect(worker(next, ["--count", "1"], script: "cat").succeed().outputLines, equals: ["long"])
    try expect(publisher.end().status, equals: 0)
  }

  /// An empty file gives a warning at a read, which on a stalled mount would block the worker.
  @Test func `a worker does not read its file for further connections while its login works`() throws {
    let file = try TemporaryFile(url(password: "old"))
    let (worker, next) = try startWorker(urlFile: file)
    try "".write(toFile: file.path, atomically: false, encoding: .utf8)
    try useFurtherConnections(next: next, answersFirst: true)
    #expect(!worker.error.contains("is empty"), "\(worker.error)")
  }

  @Test(arguments: [["new", "old"], ["old", "wrong", "new"]], [true, false])
  func `after a refusal, a worker tries the other logins that its file has for the same broker`(
    passwords: [String], answersFirst: Bool
  ) throws {
    let file = try TemporaryFile(url(password: "old"))
    let (worker, next) = try startWorker(urlFile: file)
    let urls = ["\(Broker.shared.url)other"] + passwords.map(url)
    try urls.joined(separator: ",").write(toFile: file.path, atomically: false, encoding: .utf8)
    try changePasswordAtBroker()
    try useFurtherConnections(next: next, answersFirst: answersFirst)
    #expect(!worker.error.contains("ACCESS_REFUSED"), "\(worker.error)")
  }

  @Test func `a bounded run tries the new user of its file before a missing permission ends the run`() throws
  {
    try Broker.shared.addUser(user, password: "old", write: "^(?!amq[.]default$).*")
    let file = try TemporaryFile(url(password: "old"))
    let (worker, next) = try startWorker(urlFile: file)
    try Broker.shared.url.write(toFile: file.path, atomically: false, encoding: .utf8)
    try publish(["a"], to: queue)
    try waitUntil("the output is published (\(worker.error))") { try waiting(in: next) == 1 }
  }

  /// Starts a worker with the task "long", and waits until the worker listens for control requests.
  private func startListeningWorker(urlFile: TemporaryFile, options: [String] = []) throws -> RunningProgram {
    try publish(["long"], to: queue)
    let worker = try worker(queue, ["--url-file", urlFile.path] + options, script: script).start()
    try worker.waitForOutput("long")
    try waitUntil("the worker has a control queue with a consumer") {
      try Broker.shared.queues().contains {
        try $0.hasPrefix("\(queue).worker.") && activeConsumerCount(of: $0) == 1
      }
    }
    return worker
  }

  /// Unlike a passive declare of a quorum queue, this does not count a cancelled consumer that still holds tasks.
  private func activeConsumerCount(of queue: String) throws -> Int? {
    Int(
      try Broker.shared.evaluate(
        """
        {ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"\(queue)">>)),
        length(rabbit_amqqueue:consumers(Q))
        """))
  }

  @Test(.slow, .everyVersion, arguments: [true, false])
  func `pause fails beside the running task of a worker whose answers are refused`(isLoginRefused: Bool)
    throws
  {
    let file = try TemporaryFile(url(password: "old"))
    let worker = try startListeningWorker(urlFile: file)
    if isLoginRefused {
      try changePasswordAtBroker()
    } else {
      try Broker.shared.setPermissions(of: user, write: "^$")
    }
    let result = try Program.workq("pause", queue, "--", "echo", "overlap").run()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.output == "")
    // A quorum queue also counts the worker's cancelled consumer, which still holds the task.
    #expect(result.error.contains(/: (1 consumer does|2 consumers do) not answer/), "\(result.error)")
    #expect(worker.error.ranges(of: "ignoring the pause").count == 1, "\(worker.error)")
  }

  @Test func `a worker whose answers are refused stays paused if pause cannot see it as a consumer`() throws {
    // A quorum queue would count the worker as long as it holds a task.
    try replaceByClassicQueue(queue)
    let file = try TemporaryFile(url(password: "old"))
    let urgent = try emptyQueue("urgent")
    let worker = try startListeningWorker(
      urlFile: file, options: ["-q", urgent, "--also", queue, "-j", "2", "--output", "passthrough"])
    try publish(["long", "long"], to: urgent)
    try waitUntil("the worker serves only the first queue") { try consumers(of: queue) == 0 }
    try Broker.shared.setPermissions(of: user, write: "^$")
    // The request is repeated every second while the command runs.
    try Program.workq("pause", queue, "--", "sleep", "3").succeed()
    #expect(!worker.error.contains("ignoring the pause"), "\(worker.error)")
  }

  @Test func `a worker answers pause as the new user of its file when the old one may not write`() throws {
    let file = try TemporaryFile(url(password: "old"))
    let worker = try startListeningWorker(urlFile: file)
    try Broker.shared.url.write(toFile: file.path, atomically: false, encoding: .utf8)
    try Broker.shared.setPermissions(of: user, write: "^$")
    let pause = try Program.workq("pause", queue, "--json", "--", "true").start()
    try pause.waitForOutput(#""event":"waiting""#)
    try gate.write("\n")
    try expect(pause.end().status, equals: 0)
    #expect(!worker.error.contains("ignoring the pause"), "\(worker.error)")
  }

  @Test(.slow) func `wait opens its further connections with the new password of its file`() throws {
    try publish(["a"], to: queue)
    let wait = try Program.workq(["wait", queue] + login).start()
    try wait.waitForError("no worker")
    try changePasswordInFile()
    try changePasswordAtBroker()
    try Program.workq("purge", "--force", queue).succeed()
    let result = try wait.end()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `--pass-url passes the password that the file has when the command starts`() throws {
    let worker = try worker(queue, login + ["--pass-url"], script: "echo $WORKQ_URL").start()
    try publish(["a"], to: queue)
    try worker.waitForOutput("\(user):old@")
    try changePasswordInFile()
    try publish(["b"], to: queue)
    try worker.waitForOutput("\(user):new@")
  }

  enum PasswordSource { case file, variable, pipe, systemdCredential }

  /// Starts a worker with the task "long", and changes the password only at the broker before a second task ends.
  private func startRefusedWorker(_ options: [String], source: PasswordSource = .file) throws -> (
    RunningProgram, next: String
  ) {
    let next = try emptyQueue("next")
    try publish(["long"], to: queue)
    let options = ["-v", "-j", "3", "--grace", "0", "--then", next] + options
    var program = worker(queue, options, script: script)
    let pipe = try NamedPipe()
    defer { withExtendedLifetime(pipe) {} }
    switch source {
    case .file:
      program.arguments.insert(contentsOf: login, at: 1)
    case .variable:
      program.environment["WORKQ_URL"] = url(password: "old")
    case .pipe:
      try pipe.write(url(password: "old") + "\n")
      program.arguments.insert("--url-file=\(pipe.path)", at: 1)
    case .systemdCredential:
      program.arguments.insert(contentsOf: login, at: 1)
      program.environment["CREDENTIALS_DIRECTORY"] =
        URL(filePath: passwordFile.path).deletingLastPathComponent().path
    }
    let worker = try program.start()
    try worker.waitForStart(of: 1)
    try changePasswordAtBroker()
    try publish(["short"], to: queue)
    try worker.waitForError("taking no new tasks", within: 180)
    try waitUntil("the worker has cancelled its consumer") { try activeConsumerCount(of: queue) == 0 }
    try publish(["later"], to: queue)
    return (worker, next)
  }

  @Test(.slow, .long, arguments: [PasswordSource.file, .variable, .pipe, .systemdCredential])
  func `a worker that cannot log in for its outputs exits with 77 when its command has ended`(
    source: PasswordSource
  ) throws {
    let (worker, _) = try startRefusedWorker(source == .file ? ["--max-time", "1h"] : [], source: source)
    #expect(worker.error.contains("taking no new tasks, and exiting after 1 running task"))
    try gate.write("\n")
    let result = try worker.end()
    #expect(result.status == 77, "\(result.error)")
    #expect(result.error.contains("long: done"), "\(result.error)")
    #expect(!worker.hasStarted(3))
    try expectWaiting(in: queue, equals: 3)
  }

  @Test(.long) func `a worker takes tasks again when its login works before its command has ended`() throws {
    let (worker, next) = try startRefusedWorker(["--max-time", "1h"])
    try changePasswordInFile()
    try worker.wait(for: .done("later"))
    try gate.write("\n")
    try expectWaiting(in: next, equals: 3)
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `a refused answer does not keep a worker from its tasks`() throws {
    let worker = try worker(queue, login + ["--max-time", "1h"], script: script).start()
    try publish(["a"], to: queue)
    try worker.waitForOutput("a")
    try changePasswordAtBroker()
    try waitUntil("the answer is refused") {
      _ = try Program.workq("ps", queue).run()
      return worker.error.contains("cannot answer ps")
    }
    try publish(["b"], to: queue)
    try worker.waitForOutput("b")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test(.slow, .long, arguments: [[], ["--no-ack"]])
  func `a worker without an exit option keeps its outputs until its file has the new password`(
    options: [String]
  ) throws {
    let (worker, next) = try startRefusedWorker(options)
    #expect(worker.error.contains("taking no new tasks until the login works again"))
    try gate.write("\n")
    try worker.wait(for: .done("long"))
    try changePasswordInFile()
    try waitUntil("all outputs are published") { try waiting(in: next) == 3 }
  }
}
