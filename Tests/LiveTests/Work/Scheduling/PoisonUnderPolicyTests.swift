import Foundation
import TestSupport
import Testing

/// A task that crashes its workers, under the limits of a policy.
@Suite(.live) final class PoisonUnderPolicyTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func setPolicy(_ definition: String) throws {
    try Broker.shared.setPolicy("limits", definition, for: "^q$", priority: 0, in: host.name)
  }

  private func fill(_ options: String, with tasks: String) throws {
    try host.sh("workq declare q \(options); { \(tasks); } | workq publish --lines -q q")
  }

  /// Restarts a drain until it ends by itself, and returns the number of crashes and the tasks that have run to their end.
  private func drainUntilItEnds(_ options: String = "") throws -> (crashCount: Int, done: Set<String>) {
    let lines = try host.sh(
      """
      export STATE_DIRECTORY=$PWD
      for _ in $(seq 20); do
        workq work q --drain --quiet \(options) -- sh -c 'read t; echo $t; [ $t != deadly ] || kill -9 $PPID' && break
        [ $? = 137 ] || break
      done
      """
    ).outputLines
    return (lines.count { $0 == "deadly" }, Set(lines).subtracting(["deadly"]))
  }

  private func parkedTasks() throws -> [String] {
    var bodies: [String] = []
    while let task = try SeenMessage.take(from: "q.failed", at: host.broker) { bodies.append(task.body) }
    return bodies
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `costs at most eight workers`(type: String) throws {
    try fill("--type \(type)", with: "echo deadly; seq 5")
    let (crashCount, done) = try drainUntilItEnds()
    #expect(crashCount <= 8)
    #expect(done.count == 5)
    try expect(parkedTasks(), equals: ["deadly"])
  }

  @Test(.everyVersion) func `a delivery limit of 5 drops neither it nor the tasks prefetched with it`() throws
  {
    try setPolicy(#"{"delivery-limit": 5}"#)
    try fill("--type quorum", with: "echo deadly; seq 5")
    try expect(drainUntilItEnds("--prefetch 4").done.count, equals: 5)
    try expect(parkedTasks(), equals: ["deadly"])
  }

  @Test(.everyVersion, arguments: ["", "--prefetch 4", "--jobs 4"])
  func `is parked although a full queue refuses its copy`(options: String) throws {
    try fill("--type quorum --overflow reject-publish", with: "echo 0; echo deadly; seq 29")
    try setPolicy(#"{"max-length": 5, "delivery-limit": 5}"#)
    try expect(drainUntilItEnds(options).done.count, equals: 30)
    try expect(parkedTasks(), equals: ["deadly"])
  }

  @Test(.everyVersion) func `readings of a full queue park no healthy task`() throws {
    try fill("--type quorum --overflow reject-publish", with: "seq 30")
    try setPolicy(#"{"max-length": 5}"#)
    try host.sh("for _ in $(seq 8); do workq peek q --count 3; done")
    try expect(drainUntilItEnds().done.count, equals: 30)
  }
}
