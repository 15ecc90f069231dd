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
    try Broker.shared.evaluate(
      #"ok = rabbit_auth_backend_internal:change_password(<<"\#(user)">>, <<"new">>, <<"tests">>)"#)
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

  @Test func `wait opens its further connections with the new password of its file`() throws {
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

  /// Starts a worker with the task "long", and changes the password only at the broker before a second task ends.
  private func startRefusedWorker(_ options: [String]) throws -> (RunningProgram, next: String) {
    let next = try emptyQueue("next")
    try publish(["long"], to: queue)
    let options = ["-v", "-j", "3", "--grace", "0", "--then", next] + login + options
    let worker = try worker(queue, options, script: script).start()
    try worker.waitForStart(of: 1)
    try changePasswordAtBroker()
    try publish(["short"], to: queue)
    try worker.waitForError("taking no new tasks, and exiting after 1 running task", within: 180)
    try waitUntil("the worker has cancelled its consumer") { try consumers(of: queue) == 0 }
    try publish(["later"], to: queue)
    return (worker, next)
  }

  @Test(.long, arguments: [[], ["--max-time", "1h"]])
  func `a worker that cannot log in for its outputs exits with 77 when its command has ended`(
    options: [String]
  ) throws {
    let (worker, _) = try startRefusedWorker(options)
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

  @Test(.long) func `with --no-ack, a worker keeps its outputs until its file has the new password`() throws {
    let (worker, next) = try startRefusedWorker(["--no-ack"])
    try gate.write("\n")
    try worker.wait(for: .done("long"))
    try changePasswordInFile()
    try waitUntil("all outputs are published") { try waiting(in: next) == 3 }
  }
}
