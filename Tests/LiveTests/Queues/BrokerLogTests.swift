import Foundation
import TestSupport
import Testing

/// Tests that the commands which people repeat leave few errors in the broker's log.
@Suite(.live) struct BrokerLogTests {
  private let host: OwnVirtualHost

  init() throws {
    host = try OwnVirtualHost()
    try publish(["task"], to: "q", at: host.broker)
  }

  private func countLogLines(with text: String) throws -> Int {
    _ = try exists("last", at: host.broker)
    try waitUntil("the log is written") { try !host.logLines(with: "no queue 'last'").isEmpty }
    return try host.logLines(with: text).count
  }

  @Test func `peek --all guesses three names`() throws {
    try host.sh("workq peek q --all")
    try expect(countLogLines(with: "no queue 'q."), equals: 3)
  }

  @Test(arguments: ["--grep late", "--count all", "--count 1000"])
  func `a search and a save still find a retry queue that is not listed`(option: String) throws {
    try Peer.fill(["q.retry.40000ms"], with: ["late"], at: host.broker)
    try #expect(host.sh("workq peek q --all \(option)").output.contains("'late'"))
  }

  @Test func `a read-only user's watch asks the workers only once`() throws {
    try host.withUser(configure: "^$", write: "^$", read: ".*") { user in
      let result = try host.sh("workq status q --summary --json --watch=100ms | head -n 4", as: user)
      #expect(result.outputLines.count == 4)
    }
    try expect(countLogLines(with: "access to exchange"), equals: 1)
  }

  @Test(arguments: ["classic", "quorum"], ["declare d d.failed", "declare d.failed d", "declare d"])
  func `a monitor sees a failed queue that workq has created, and guesses no other`(
    type: String, declare: String
  ) throws {
    try host.sh("workq \(declare) --type \(type); workq publish -q d.failed a")
    let result = try host.workq("status", "--all-queues", "--max-failed", "0").run()
    #expect(result.status == 75)
    #expect(result.error.hasSuffix(": 'd.failed' has 1 parked task, more than 0\n"), "\(result.error)")
    try host.sh("workq status --all-queues --max-waiting 1 --min-consumers 1")
    try expect(countLogLines(with: "no queue 'q."), equals: 0)
  }
}
