import Foundation
import TestSupport
import Testing

@testable import WorkQueue

/// Tests that `declare --recreate` lists `QUEUE.converting`, without which other commands miss the tasks there.
@Suite(.live, .everyVersion) struct ConversionListingTests {
  private let queue = freshQueue("listing")

  private func recreate(as type: String = "quorum", at broker: Broker) -> Program {
    Program.workq(
      "declare", queue, "--type", type, "--max-length", "99", "--overflow", "reject-publish", "--recreate",
      "--force"
    ).at(broker)
  }

  private func raiseAlarm(at broker: Broker) throws {
    try broker.raise(.disk)
    try waitUntil("the alarm is raised") { try broker.evaluate("rabbit_alarm:get_alarms()") != "[]" }
  }

  /// Changes the queue as a user who may not create the list, and counts the tries to list before the queue's deletion.
  private func countRefusedListings(in host: OwnVirtualHost) throws -> Int {
    var log = ""
    try host.withUser(configure: "^\(queue)", write: ".*", read: ".*") { user in
      var change = recreate(at: user)
      change.arguments.append("--verbose")
      log = try change.succeed().error
    }
    return log.components(separatedBy: "any old bindings")[0].ranges(of: "cannot add to the list of queues")
      .count
  }

  /// Takes the readers' lock of the temporary queue, which keeps a change from moving the tasks back.
  private func holdTasksAside(at broker: Broker) throws -> RunningProgram {
    let lock = try Peer.holder(
      ofExclusive: RelatedQueueNames.readingLock(for: "\(queue).converting"), at: broker)
    try lock.waitForOutput("ready")
    return lock
  }

  @Test(arguments: [("classic", false), ("quorum", true)])
  func `a first or a repeated change lists the queue when an alarm has ended`(type: String, isRepeated: Bool)
    throws
  {
    let server = try DisposableBroker.get()
    // A list that exists could get the first try's record at the alarm's end.
    try server.addVirtualHost(queue)
    defer { try? server.deleteVirtualHost(queue) }
    let broker = server.with(url: server.url.replacing("%2f", with: queue))
    try Peer.fill([queue], with: ["1", "2"], at: broker)
    if isRepeated {
      try Peer.declare(
        "\(queue).converting", #"{"x-queue-type": "quorum", "x-overflow": "reject-publish"}"#, at: broker)
    }
    try raiseAlarm(at: broker)
    defer { try? broker.clear(.disk) }
    let change = try recreate(as: type, at: broker).start()
    try change.waitForError("waiting up to 30 s")

    let lock = try holdTasksAside(at: broker)
    try broker.clear(.disk)
    try change.waitForError("any old bindings")
    change.signal(SIGKILL)
    _ = try change.end()
    let result = try Program.workq("peek", queue, "--all").at(broker).run()
    #expect(result.status == 75)
    #expect(result.error.contains("'\(queue).converting' has 2 tasks"), "\(result.error)")
    withExtendedLifetime(lock) {}
  }

  /// During an alarm, each earlier try would leave a blocked connection, which counts towards the broker's limits.
  @Test(arguments: [([], 0), (["1", "2"], 1)])
  func `a repeated change lists the queue only before tasks move`(tasks: [String], tryCount: Int) throws {
    let host = try OwnVirtualHost()
    try Peer.fill([queue], with: tasks, at: host.broker)
    try Peer.declare("\(queue).converting", #"{"x-queue-type": "quorum"}"#, at: host.broker)
    try expect(countRefusedListings(in: host), equals: tryCount)
  }

  @Test func `during an alarm, an empty queue is changed, and a signal ends the wait of another`() throws {
    let broker = try DisposableBroker.get()
    let empty = freshQueue("empty")
    try Peer.declare(empty, "{}", at: broker)
    try Peer.fill([queue], with: ["1", "2"], at: broker)
    try raiseAlarm(at: broker)
    defer { try? broker.clear(.disk) }
    let change = try recreate(at: broker).start()
    try change.waitForError("waiting up to 30 s")
    change.signal(SIGTERM)
    try expect(change.end().status, equals: 128 + SIGTERM)
    try expectWaiting(in: queue, at: broker, equals: 2)
    try Program.workq("declare", empty, "--type", "quorum", "--recreate", "--force").at(broker).succeed()
  }

  @Test func `a user who may not write the list changes a queue after one more try`() throws {
    let host = try OwnVirtualHost()
    try Peer.fill([queue], with: ["1", "2"], at: host.broker)
    try expect(countRefusedListings(in: host), equals: 2)
    try expectWaiting(in: queue, at: host.broker, equals: 2)
  }
}
