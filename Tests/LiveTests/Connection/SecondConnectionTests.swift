import Foundation
import TestSupport
import Testing

/// A subcommand's later connections work wherever its first connection did.
///
/// `OverdueRetryTests` has the same cases for the last count of `--fail-on-retry`.
@Suite(.live) struct SecondConnectionTests {
  private let queue = freshQueue("second")

  /// Returns a program that runs workq with its URL in a pipe, which has a line only for the first reader.
  private func withPipedURL(_ arguments: String...) -> Program {
    let script = #"exec "$0" --url-file <(echo "$AMQP_URL") "$@""#
    return Program("/bin/bash", ["-c", script, TestEnvironment.binary] + arguments)
  }

  @Test func `status --watch reads a piped URL once`() throws {
    try Program.workq("declare", queue).succeed()
    let watch = try withPipedURL("status", queue, "--watch=100ms", "--json").start()
    try waitUntil("the watch prints a count, or exits") {
      watch.output.contains("\"exists\"") || !watch.isRunning
    }
    #expect(watch.isRunning, "\(watch.error)")
    watch.signal(SIGTERM)
    _ = try watch.end()
  }

  @Test(arguments: ["classic", "quorum"])
  func `wait reads a piped URL once to count the tasks in a shared failed queue`(type: String) throws {
    let failedQueue = freshQueue("shared")
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(["bad"], to: queue)
    let options = ["--drain", "--max-attempts", "1", "--failed-queue", failedQueue]
    try expect(worker(queue, options, script: "exit 1").run().status, equals: 1)
    let result = try withPipedURL("wait", queue, "--failed-queue", failedQueue).run()
    #expect(result.status == 1)
    #expect(result.error.containsWhole("1 task of '\(queue)' is parked"), "\(result.error)")
  }

  @Test func `wait reads a piped URL once to count the delayed tasks`() throws {
    try Program.workq("publish", "-q", queue, "--delay", "1h", "later").succeed()
    let result = try withPipedURL("wait", queue).succeed()
    #expect(result.error.contains("add --delay all"), "\(result.error)")
    #expect(!result.error.contains("cannot be counted"), "\(result.error)")
  }

  @Test(.everyVersion) func `--retry-by broker reads a piped URL once to check the broker`() throws {
    try Program.workq("declare", queue, "--type", "quorum", "--retry-delay", "1s").succeed()
    try publish(["task"], to: queue)
    let result = try withPipedURL("work", queue, "--drain", "--retry-by", "broker", "--", "cat").run()
    if try Broker.shared.version >= RabbitMQVersion(4, 3) {
      #expect(result.output == "task", "\(result.error)")
    } else {
      #expect(result.error.contains("--retry-by broker needs RabbitMQ 4.3"), "\(result.error)")
    }
  }

  @Test func `a password in --url causes one warning for all connections`() throws {
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "hunter2")
    defer { try? Broker.shared.deleteUser(user) }
    try Program.workq("publish", "-q", queue, "--delay", "1h", "later").succeed()
    let url = Broker.shared.url.replacing("guest:guest@", with: "\(user):hunter2@")
    let result = try Program.workq("wait", queue, "--url", url).succeed()
    #expect(result.error.contains("add --delay all"), "\(result.error)")
    #expect(result.error.ranges(of: "other users can see the password").count == 1, "\(result.error)")
  }
}
