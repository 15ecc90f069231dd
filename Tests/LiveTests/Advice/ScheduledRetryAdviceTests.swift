import Foundation
import TestSupport
import Testing

/// A drain beside a retry that it leaves to a worker that stays.
@Suite(.live) final class ScheduledRetryAdviceTests {
  private let host: OwnVirtualHost
  private let service: RunningProgram

  init() throws {
    host = try OwnVirtualHost()
    try host.sh("workq publish -q mail first; workq work mail --count 1 --retry-delay 1h -- false")
    // The worker is busy with a task, so that it leaves all further tasks to the drain.
    try publish(["long"], to: "mail", at: host.broker)
    service = try worker("mail", ["--grace", "0", "-v"], script: "exec sleep 600").at(host.broker).start()
    try service.waitForStart(of: 1)
  }

  deinit {
    service.signal(SIGTERM)
    _ = try? service.end()
  }

  @Test func `a drain that finds nothing names the scheduled retries, but only at a terminal`() throws {
    let drain = worker("mail", ["--drain"], script: "cat").at(host.broker)
    let advice = "1 task is scheduled for retry (to make it due now: workq retry mail --now)"
    try #expect(!drain.succeed().error.contains(advice))
    try #expect(drain.inTerminal().succeed().output.containsWhole(advice))
  }

  @Test func `a resumed drain names the retry of an earlier run, unless it has run nothing`() throws {
    let drain = worker("mail", ["--drain", "--wait-for-retries"], script: "cat").at(host.broker)
    try #expect(!drain.succeed().error.contains("scheduled for retry"))
    try publish(["next"], to: "mail", at: host.broker)
    try #expect(drain.succeed().error.containsWhole("1 task of 'mail' is scheduled for retry"))
  }
}
