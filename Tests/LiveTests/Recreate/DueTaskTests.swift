import Foundation
import TestSupport
import Testing

/// Tests `declare --recreate` on a queue whose retry and delay queues have tasks.
@Suite(.live, .everyVersion) struct DueTaskTests {
  @Test(arguments: RecreateFixture.oldQueues)
  func `a queue is changed although its delayed tasks fall due all the time`(old: [String]) throws {
    let fixture = try RecreateFixture(taskCount: 0, options: old)
    // Tasks fall due every 100 ms or so, for longer than the change takes, so the queue never has a quiet second.
    try fixture.sh(
      """
      for task in $(seq 60); do echo $task; sleep 0.1; done | workq publish --lines -q $q --delay 6s
      workq publish -q $q --delay 1d tomorrow
      """)
    try fixture.recreate().succeed()
    try expectWaiting(in: fixture.queue, equals: 60)
    try expect(Set(drain(fixture.queue).map(\.text)), equals: Set((1...60).map(String.init)))
    try expect(fixture.sh("workq peek $q --all --json | jq -r .body").outputLines, equals: ["tomorrow"])
  }

  @Test func `retries and delayed tasks keep their order, and a long delay is hardly read`() throws {
    let fixture = try RecreateFixture(taskCount: 30, options: RecreateFixture.quorumOptions)
    try fixture.sh(
      """
      workq work $q --count 30 --retry-delay 5m --quiet -- false
      seq 30 | workq publish --lines -q $q --delay 100d
      """)
    try fixture.recreate().succeed()
    try fixture.recreate(["--dead-letter"]).succeed()
    let delayQueue = "\(fixture.queue).delay.8640000000ms"
    let reading = try fixture.sh("workq peek \(delayQueue) --count all --json | jq .delivery.redelivered")
    #expect(reading.outputLines.suffix(20).allSatisfy { $0 == "false" }, "\(reading.output)")
    for queue in ["\(fixture.queue).retry.300000ms", delayQueue] {
      try expect(drain(queue).map(\.text), equals: fixture.tasks)
    }
  }

  @Test func `a limit on connections that leaves none for the hold is found before any task moves`() throws {
    let host = try OwnVirtualHost()
    try host.sh("workq publish -q q a; workq publish -q q --delay 1d b")
    try host.withUser(configure: ".*", write: ".*", read: ".*") { user in
      let name = try #require(user.url.firstMatch(of: #/\/\/([^:]*):/#)).1
      try Broker.shared.limit(user: String(name), "max-connections", to: 2)
      let result = try host.sh(
        "workq declare q --type quorum --dead-letter --recreate --force || echo $?", as: user)
      #expect(result.output == "69\n")
      #expect(!result.error.contains("to finish"), "\(result.error)")
    }
  }

  @Test func `a retry queue that the user may not read is refused before any task moves`() throws {
    let host = try OwnVirtualHost()
    try host.sh("seq 2 | workq publish --lines -q q; workq work q --count 1 --retry-delay 1h -- false")
    try host.withUser(configure: ".*", write: ".*", read: #"^(?!q\.retry)"#) { user in
      let result = try host.sh(
        "workq declare q --type quorum --dead-letter --recreate --force || echo $?", as: user)
      #expect(result.output == "77\n")
      #expect(result.error.contains("q.retry.3600000ms"), "\(result.error)")
      #expect(!result.error.contains("to finish"), "\(result.error)")
    }
  }
}
