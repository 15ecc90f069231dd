import TestSupport
import Testing

@Suite(.live) struct ScheduledRetryAdviceTests {
  @Test func `a drain that finds nothing names the scheduled retries, but only at a terminal`() throws {
    let host = try OwnVirtualHost()
    try host.workq("declare", "mail").succeed()
    let drain = worker("mail", ["--drain", "--retry-delay", "1h"], script: "exit 1").at(host.broker)
    let advice = "1 task is scheduled for retry (to make it due now: workq retry mail --now)"
    try #expect(!drain.inTerminal().succeed().output.contains("scheduled for retry"))
    try publish(["task"], to: "mail", at: host.broker)
    let failing = try drain.inTerminal().run()
    #expect(failing.status == 75)
    #expect(!failing.output.contains(advice))
    try #expect(!drain.succeed().error.contains(advice))
    // The search gives up after two seconds, which a busy broker can need.
    try waitUntil("the drain names the retry") {
      try drain.inTerminal().succeed().output.containsWhole(advice)
    }
  }

  @Test func `a resumed drain names the retry of an earlier run, unless it has run nothing`() throws {
    let host = try OwnVirtualHost()
    try host.sh("workq publish -q mail first; workq work mail --count 1 --retry-delay 1h -- false")
    let drain = worker("mail", ["--drain", "--wait-for-retries"], script: "cat").at(host.broker)
    try #expect(!drain.succeed().error.contains("scheduled for retry"))
    // The search gives up after two seconds, which a busy broker can need.
    try waitUntil("the drain names the retry") {
      try publish(["next"], to: "mail", at: host.broker)
      return try drain.succeed().error.containsWhole("1 task of 'mail' is scheduled for retry")
    }
  }
}
