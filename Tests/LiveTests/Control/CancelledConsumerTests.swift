import Foundation
import TestSupport
import Testing

/// A quorum queue counts a cancelled consumer until its deliveries are settled, and a classic queue does not.
@Suite(.live) struct CancelledConsumerTests {
  private let queue = freshQueue("cancelled")
  /// Each task runs until the test writes a line to this pipe.
  private let gate: NamedPipe

  init() throws { gate = try NamedPipe() }

  /// Starts a worker with a free job, and returns when its task runs and the worker answers.
  private func startBusyWorker(queueType: String) throws -> RunningProgram {
    try Program.workq("declare", queue, "--type", queueType).succeed()
    try publish(["first"], to: queue)
    let worker = try worker(queue, ["-v", "-j", "3"], script: "read x <'\(gate.path)'").start()
    try waitUntil("ps shows the task") { try Program.workq("ps", queue).run().output.contains("first") }
    return worker
  }

  @Test(.slow, .long, .everyVersion) func `pause waits for the tasks of several cancelled consumers`() throws
  {
    let worker = try startBusyWorker(queueType: "quorum")
    // This limit is longer than the eight seconds in which a consumer must answer.
    let timedOut = try Program.workq("pause", queue, "--timeout", "10s", "--", "echo", "ran").run()
    #expect(timedOut.status == 75, "\(timedOut.error)")
    try publish(["second"], to: queue)
    try worker.waitForStart(of: 2)
    try expect(consumers(of: queue), equals: 2)
    try #expect(!Program.workq("ps", queue).succeed().error.contains("not answer"))
    let wait = try Program.workq("wait", queue, "--timeout", "10s").start()

    let pause = try Program.workq("pause", queue, "--", "echo", "ran").start()
    try #expect(!wait.end().error.contains("not answer"), "\(wait.error)")
    #expect(pause.isRunning, "\(pause.error)")
    try gate.write("\n\n")
    let result = try pause.end()
    #expect(result.output == "ran\n", "\(result.error)")
  }

  @Test(.slow, .everyVersion, arguments: ["classic", "quorum"])
  func `a cancelled consumer does not hide another program's consumer`(queueType: String) throws {
    let worker = try startBusyWorker(queueType: queueType)
    defer { try? gate.write("\n") }
    worker.signal(SIGTERM)
    try worker.wait(for: .finishing(1))
    let cancelledCount = queueType == "quorum" ? 1 : 0
    try waitUntil("the worker has cancelled") { try consumers(of: queue) == cancelledCount }
    let consumer = try Peer.amqp("consume", "--queue", queue, "cat").start()
    try waitUntil("the program consumes") { try consumers(of: queue) == cancelledCount + 1 }

    try waitUntil("ps names the consumer beside the task", within: 30) {
      let list = try Program.workq("ps", queue).succeed()
      return list.output.contains("first") && list.error.containsWhole("1 consumer does not answer")
    }
    let pause = try Program.workq("pause", queue, "--", "echo", "ran").run()
    #expect(pause.status == 1)
    #expect(pause.error.containsWhole("1 consumer does not answer"), "\(pause.error)")
    #expect(consumer.isRunning)
  }
}
