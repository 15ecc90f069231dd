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
}
