import Foundation
import TestSupport
import Testing

/// Tests bounded workers while an alarm blocks the copy that would keep a task from its quorum queue's delivery limit.
///
/// The stories blocked-copy-*.story have each limit, long alarms and signals.
@Suite(.live, .long, .everyVersion) struct BlockedCopyTests {
  private static var mustStay: Bool {
    get throws { try Broker.shared.version.limitsNacks }
  }

  /// Publishes tasks to a new quorum queue, has pika requeue them, and returns the queue's name.
  private func queue(tasks count: Int, returns: Int, at broker: Broker) throws -> String {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").at(broker).succeed()
    try publish(Array(repeating: "sales", count: count), to: queue, at: broker)
    for _ in 1...returns {
      try Peer.borrow(count, from: queue, for: 0, at: broker)
      try waitUntil("the tasks are back") { try waiting(in: queue, at: broker) == count }
    }
    return queue
  }

  @Test func `a drain fails for a task that it cannot run, unless it stays to save the task`() throws {
    let broker = try DisposableBroker.get()
    let mustStay = try Self.mustStay
    let atLimit = try queue(tasks: 1, returns: 20, at: broker)
    let belowLimit = try queue(tasks: 1, returns: 11, at: broker)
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

  /// Each task comes from another subscription, and the broker buffers the acks for more than 32 of these.
  @Test(.enabled(if: try mustStay, "RabbitMQ 4.0 to 4.2 make workers stay"))
  func `workers that exit right after an alarm lose none of their acks`() throws {
    let broker = try DisposableBroker.get()
    let queue = try queue(tasks: 150, returns: 15, at: broker)
    try broker.raise(.disk)
    defer { try? broker.clear(.disk) }
    try waitUntil("the alarm is raised") { try broker.evaluate("rabbit_alarm:get_alarms()") != "[]" }
    let workers = try (1...3).map { _ in
      let worker = try worker(queue, ["-v", "--max-time", "4s"], script: "exit 1").at(broker).start()
      try worker.wait(for: .stopping)
      return worker
    }
    try broker.clear(.disk)
    for worker in workers { try expect(worker.end().status, equals: 0) }
    try expect(broker.taskCount(in: queue), equals: 150)
  }
}
