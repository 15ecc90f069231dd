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
}
