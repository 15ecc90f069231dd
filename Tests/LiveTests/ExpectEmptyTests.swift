import Foundation
import TestSupport
import Testing

/// Tests the count behind `expectEmpty`, which comes from RabbitMQ's internal functions.
@Suite(.live) struct ExpectEmptyTests {
  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `a task counts until it is acked, also just after its worker was killed`(type: String) throws {
    let host = try OwnVirtualHost()
    let broker = host.broker
    let queue = freshQueue()
    try host.workq("declare", "--type", type, queue).succeed()
    try publish([String(repeating: ".", count: 600)], to: queue, at: broker)
    let holder = try host.workq("work", "--fake", "-q", queue).start()
    try holder.waitForOutput("Received")
    try waitUntil("no task is ready") { try waiting(in: queue, at: broker) == 0 }
    try expect(broker.taskCount(in: queue), equals: 1)

    holder.signal(SIGKILL)
    _ = try holder.end()
    try expect(broker.taskCount(in: queue), equals: 1)

    try worker(queue, ["--count", "1"], script: "cat").at(broker).succeed()
    try expectEmpty(queue, at: broker)
  }

  @Test(.everyVersion) func `a dead letter that is stuck in its retry queue is counted`() throws {
    let host = try OwnVirtualHost()
    try host.sh("workq declare q.retry.1ms; workq publish --no-declare -q q.retry.1ms task")
    try waitUntil("the task has expired") { try waiting(in: "q.retry.1ms", at: host.broker) == 0 }
    try expect(host.broker.taskCount(in: "q.retry.1ms"), equals: 1)
  }
}
