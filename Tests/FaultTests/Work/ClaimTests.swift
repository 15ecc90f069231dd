import Foundation
import TestSupport
import Testing

/// Long tasks whose workers lose their connections; the stories `claimed-*` have many more cases.
@Suite(.live) struct ClaimTests {
  @Test(
    .long, .everyVersion,
    arguments: TestEnvironment.runsOnlyVersionTests ? ["quorum"] : ["quorum", "classic"])
  func `long tasks start once through closed connections and a restart of the broker`(type: String) throws {
    let broker = try DisposableBroker.get()
    let fleet = try LongTaskFleet(type: type, at: broker, urls: [broker.url])
    try broker.closeConnections(in: "/")
    try fleet.expectRecovery(after: "the closed connections")
    try broker.stop()
    try broker.restart()
    try fleet.expectRecovery(after: "the restart")
    try fleet.finish()
  }

  @Test func `a worker that may not publish claims tries once, and still answers ps`() throws {
    let host = try OwnVirtualHost()
    let broker = host.broker
    let queue = freshQueue("unclaimed")
    let gate = try NamedPipe()
    try publish(["long"], to: queue, at: broker)
    try broker.addUser("unclaiming", password: "secret")
    try broker.setPermissions(of: "unclaiming", write: "^(?!amq[.]direct$)", in: host.name)
    let url = broker.url.replacing("guest:guest", with: "unclaiming:secret")
    let claimant = try worker(queue, ["-v"], script: "read x <'\(gate.path)'").at(broker.with(url: url))
      .start()
    try claimant.waitForError("long: started")
    let other = try worker(queue, ["-v", "--worker-priority", "1"], script: "true").at(broker).start()
    try waitUntil("both workers consume") { try consumers(of: queue, at: broker) == 2 }
    try broker.evaluate(
      """
      [rabbit_networking:close_connection(C, "tests")
       || C <- rabbit_networking:local_connections(), (catch rabbit_reader:info(C, [user])) == [{user, <<"unclaiming">>}]]
      """)
    try other.wait(for: .done("long"))
    try waitUntil("the task has been stale for the time of several claims") {
      let tasks = try Program.workq("ps", "--json", queue).at(broker).run().output
      let refusals = try host.logLines(with: "refused for user 'unclaiming'")
      let seconds = tasks.firstMatch(of: /"seconds":([0-9.]+)/).flatMap { Double($0.1) } ?? 0
      return tasks.contains(#""state":"stale""#) && !refusals.isEmpty && seconds > 8
    }
    // On a busy machine, a second claim may follow before the worker has read the refusal of the first.
    try expect(host.logLines(with: "refused for user 'unclaiming'").count <= 2, equals: true)
    try gate.write("\n")
  }

  @Test(.everyVersion, arguments: ["quorum", "classic"])
  func `a claimant takes its task back from a stopping keeper, although there is a backlog`(type: String)
    throws
  {
    let broker = Broker.shared
    let proxy = try FaultProxy(to: broker)
    defer { proxy.stop() }
    let task = try LongTask(
      queueType: type, at: broker.with(url: proxy.url(of: broker)), options: ["-j", "1"])
    func waitForLongTask(_ what: String, where matches: (Substring) -> Bool) throws {
      try waitUntil(what) {
        try Program.workq("ps", "--json", task.queue).run().outputLines.contains {
          $0.contains(#""body_start":"long""#) && matches($0[...])
        }
      }
    }
    // A task of its own keeps this worker from starting the redelivery before the claim arrives.
    let gate = try NamedPipe()
    try publish(["own"], to: task.queue)
    let keeper = try worker(task.queue, ["-v", "--prefetch", "2"], script: "read x <'\(gate.path)'").start()
    try keeper.waitForStart(of: 1)
    proxy.refuse(true)
    proxy.cut()
    try waitForLongTask("the keeper has the redelivery") { $0.contains(#""state":"waiting""#) }
    proxy.refuse(false)
    try waitForLongTask("ps names the keeper") { $0.contains(":\(keeper.pid)\"") }
    try publish((1...9).map { "short\($0)" }, to: task.queue)
    try expectWaiting(in: task.queue, equals: 8)

    keeper.signal(SIGTERM)
    try keeper.wait(for: .stopping)
    try gate.write("\n")
    try expect(keeper.end().status, equals: 0)
    try waitForLongTask("the claimant has the delivery") { !$0.contains("kept_by") && !$0.contains("stale") }
    try expect(drain(task.queue).map(\.text).sorted(), equals: (1...9).map { "short\($0)" })
    try task.finish(at: broker)
  }
}
