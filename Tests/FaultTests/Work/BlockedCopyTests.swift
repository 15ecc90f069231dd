import Foundation
import TestSupport
import Testing

/// Tests bounded workers while an alarm blocks the copy that would keep a task from its quorum queue's delivery limit.
///
/// The stories blocked-copy-*.story have each limit, long alarms and signals.
@Suite(.live, .long, .everyVersion) struct BlockedCopyTests {
  /// Publishes a task to a new quorum queue, has pika requeue it, and returns the queue's name.
  private func queueWithTask(returns: Int, at broker: Broker) throws -> String {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").at(broker).succeed()
    try publish(["sales"], to: queue, at: broker)
    for _ in 1...returns {
      try Peer.borrow(1, from: queue, for: 0, at: broker)
      try waitUntil("the task is back") { try waiting(in: queue, at: broker) == 1 }
    }
    return queue
  }

  @Test func `a drain fails for a task that it cannot run, unless it stays to save the task`() throws {
    let broker = try DisposableBroker.get()
    let mustStay = try (RabbitMQVersion(4, 0)..<RabbitMQVersion(4, 3)).contains(broker.version)
    let atLimit = try queueWithTask(returns: 20, at: broker)
    let belowLimit = try queueWithTask(returns: 11, at: broker)
    try broker.raise(.disk)
    defer { try? broker.clear(.disk) }
    try waitUntil("the alarm is raised") { try broker.evaluate("rabbit_alarm:get_alarms()") != "[]" }
    let first = try worker(atLimit, ["--quiet", "--drain"], script: "cat").at(broker).start()
    if mustStay { try first.waitForError("staying until the broker's alarm ends") }

    // The second drain starts later, so the first one has passed its timeout, too, when the second gives up.
    let second = try worker(belowLimit, ["--quiet", "--drain"], script: "cat").at(broker).run()
    #expect(second.status == 1)
    #expect(second.error.contains("requeued 1 task without a run"), "\(second.error)")
    try expectWaiting(in: belowLimit, at: broker, equals: 1)

    if mustStay { try broker.clear(.disk) }
    let result = try first.end()
    #expect(result.status == (mustStay ? 0 : 1), "\(result.error)")
    #expect(result.output == (mustStay ? "sales" : ""))
    #expect(result.error.split(separator: "\n").count == 1, "\(result.error)")
  }
}
