import Foundation
import TestSupport
import Testing

/// A quorum queue beyond its length limit refuses the copies that would reset the delivery counts of its tasks.
@Suite(.live, .everyVersion) final class RefusedCopyTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func limitLength(to length: Int) throws {
    try Broker.shared.setPolicy(
      "full", #"{"max-length":\#(length),"overflow":"reject-publish"}"#, for: "^q$", priority: 1,
      in: host.name)
    try waitUntil("the queue refuses tasks") {
      try host.workq("publish", "-q", "q", "filler").run().status != 0
    }
  }

  @Test(.slow) func `six lost connections do not start a running task again`() throws {
    // With a delivery limit, RabbitMQ 3.10 returns tasks to the head of the queue, too.
    try host.sh("workq declare q --type quorum --delivery-limit 100; seq 100 | workq publish --lines -q q")
    try limitLength(to: 10)
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let worker = try worker(
      "q", ["-j", "3", "--prefetch", "2", "-v"], script: "cat >/dev/null; exec sleep 600"
    )
    .at(host.broker.with(url: proxy.url(of: host.broker))).start()
    try worker.waitForError("2: started")
    for cutCount in 1...6 {
      proxy.cut()
      try waitUntil("both runs have their redeliveries") {
        worker.error.ranges(of: ": redelivered;").count == 2 * cutCount
      }
    }
    #expect(worker.error.contains("cannot replace"), "\(worker.error)")
    #expect(worker.error.ranges(of: ": started").count == 2, "\(worker.error)")
  }

  @Test func `dead letters are not parked for the deliveries of their earlier queue`() throws {
    try host.sh(
      """
      workq declare q --type quorum --delivery-limit 100
      workq declare first --type quorum --delivery-limit 5 --dead-letter=q
      seq 8 | workq publish --lines -q first
      """)
    try waitUntil("the tasks are dead-lettered") {
      try Peer.borrow(waiting(in: "first", at: host.broker), from: "first", for: 0, at: host.broker)
      return try waiting(in: "q", at: host.broker) == 8
    }
    try limitLength(to: 2)
    let result = try worker("q", ["--drain"], script: "cat; echo").at(host.broker).succeed()
    #expect(Set(result.outputLines).isSuperset(of: (1...8).map(String.init)), "\(result.error)")
  }
}
