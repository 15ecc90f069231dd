import Foundation
import TestSupport
import Testing

/// Tests `declare --recreate` with a broker that fails during the change.
@Suite(.live) struct RecreateFaultTests {
  private static let tasks = (1...20_000).map(String.init)

  @Test(.everyVersion, arguments: ["", ".converting"])
  func `a crash of the broker during either move loses no task`(sourceSuffix: String) throws {
    let broker = try DisposableBroker.get()
    let queue = try classicQueue(at: broker)
    try publish(Self.tasks, to: queue, at: broker)
    let recreate = Program.workq("declare", queue, "--type", "quorum", "--recreate", "--force").at(broker)
    let run = try recreate.start()
    try waitUntil("the move has begun") { try consumers(of: queue + sourceSuffix, at: broker) > 0 }
    run.signal(SIGSTOP)
    try broker.kill()
    run.signal(SIGCONT)
    let result = try run.end()
    #expect(result.status == 69)
    #expect(result.error.contains("tasks may wait in '\(queue).converting'"), "\(result.error)")

    try broker.restart()
    try waitUntil("the change is finished") { try recreate.run().status == 0 }
    try expect(Set(drain(queue, at: broker).map(\.text)), equals: Set(Self.tasks))
  }

  @Test func `after a lost connection, the tasks move back and nothing is deleted`() throws {
    let broker = try DisposableBroker.get()
    let queue = try classicQueue(at: broker)
    try publish(Self.tasks, to: queue, at: broker)
    let run = try Program.workq("declare", queue, "--type", "quorum", "--recreate", "--force").at(broker)
      .start()
    try waitUntil("the move has begun") { try consumers(of: queue, at: broker) > 0 }
    run.signal(SIGSTOP)
    try broker.closeConnections(in: "/")
    run.signal(SIGCONT)
    let result = try run.end()
    #expect(result.status == 69)
    #expect(result.error.contains("the tasks are in '\(queue)'"), "\(result.error)")
    try expectEmpty("\(queue).converting", at: broker)
    try expect(broker.queueTypes()[queue], equals: "classic")
    try expect(Set(drain(queue, at: broker).map(\.text)), equals: Set(Self.tasks))
  }

  /// The broker could still carry out the deletion, and would then delete the tasks that have moved back.
  @Test(.everyVersion, .long) func `the tasks do not move back after a deletion without a response`() throws {
    let queue = try quorumQueue(with: ["a", "b"])
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let name = [UInt8(queue.utf8.count)] + Array(queue.utf8)
    let deletion = [0, 50, 0, 40, 0, 0] + name + [0]
    let purgeWithoutResponse = [0, 50, 0, 30, 0, 0] + name + [1]
    proxy.replaceInRequests(deletion, by: purgeWithoutResponse)
    let result = try makeClassic(queue, "--url", proxy.url(of: .shared)).run()
    #expect(result.status == 75, "\(result.error)")
    #expect(result.error.contains("tasks may wait in '\(queue).converting'"), "\(result.error)")
    try expectWaiting(in: "\(queue).converting", equals: 2)

    try makeClassic(queue).succeed()
    try expect(drain(queue).map(\.text), equals: ["a", "b"])
  }

  /// A quorum queue without a leader reports no tasks and no consumers, whatever it has.
  @Test(.everyVersion) func `a queue is not deleted while its count omits the probe's consumer`() throws {
    let queue = try quorumQueue(with: [])
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let declareOKWithoutTasks = [0, 50, 0, 11, UInt8(queue.utf8.count)] + Array(queue.utf8) + [0, 0, 0, 0]
    proxy.replaceInAnswers(declareOKWithoutTasks + [0, 0, 0, 1], by: declareOKWithoutTasks + [0, 0, 0, 0])
    let result = try makeClassic(queue, "--url", proxy.url(of: .shared)).run()
    #expect(result.status == 75, "\(result.error)")
    #expect(result.error.contains("the broker cannot count its tasks"), "\(result.error)")
    try expect(Broker.shared.queueTypes()[queue], equals: "quorum")
  }

  private func quorumQueue(with tasks: [String]) throws -> String {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").succeed()
    if !tasks.isEmpty { try publish(tasks, to: queue) }
    return queue
  }

  private func makeClassic(_ queue: String, _ options: String...) -> Program {
    Program.workq(["declare", queue, "--type", "classic", "--recreate", "--force"] + options)
  }
}
