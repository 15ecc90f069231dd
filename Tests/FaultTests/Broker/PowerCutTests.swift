import Foundation
import TestSupport
import Testing

/// Tests power cuts, which unlike SIGKILL lose the page cache, from which a classic queue of RabbitMQ 4 confirms.
@Suite(.live, .everyVersion, .enabled(if: LoopDisk.isPossible, "no loop device can be mounted here"))
struct PowerCutTests {
  private static let tasks = ["1", "2", "3", "4", "5"]

  @discardableResult
  private func sh(_ script: String, in directory: String, at broker: Broker) throws -> [String] {
    let preamble = #"set -e; cd "$1"; PATH=${0%/*}:$PATH; publish() { seq 5 | workq publish -l -q "$@"; }; "#
    return try shell(preamble + script, directory, at: broker).succeed().outputLines
  }

  @Test(.long) func defaultQueuesKeepTasksOfEveryState() throws {
    let disk = try LoopDisk(megabytes: 1024)
    let scratch = try ScratchDirectory()
    let broker = try Broker.start { directory in
      try FileManager.default.createSymbolicLink(atPath: "\(directory)/data", withDestinationPath: disk.path)
      // After the restart, a due task could otherwise stay in its delay queue for three minutes.
      try "[{rabbit, [{dead_letter_worker_publisher_confirm_timeout, 3000}]}]."
        .write(toFile: "\(directory)/advanced.config", atomically: true, encoding: .utf8)
    }
    defer { try? broker.kill() }
    let queues = [
      "waiting", "large", "running", "spooled", "delayed", "due", "retry", "parked", "retried", "read",
    ]
    try sh("workq declare \(queues.joined(separator: " "))", in: scratch.path, at: broker)
    // The broker's installation is old in real life, and all that follows happens just before the cut.
    try broker.writeDefinitions()
    try sh("sync -f .", in: disk.path, at: broker)

    let running = try worker("running", ["-v", "--no-reconnect"], script: "exec sleep 600").at(broker).start()
    try sh(
      """
      publish due --delay 100ms; publish delayed --delay 1h
      publish retry; workq work retry --count 5 --retry-delay 1h -- false
      for queue in parked retried; do
        publish $queue; workq work $queue --count 5 --on-failure park -- false || [ $? = 1 ]
      done
      workq retry retried
      publish read; for round in 1 2 3; do workq peek read --grep 5; done
      publish spooled --spool=spool --url amqp://127.0.0.1:1; workq publish --flush-spool --spool=spool
      seq -f %08000.0f 5 | workq publish -l -q large
      publish running; publish waiting
      """, in: scratch.path, at: broker)
    try running.waitForStart(of: 1)
    try expectWaiting(in: "due", at: broker, equals: 5)
    try sh("publish new", in: scratch.path, at: broker)

    try broker.kill()
    try disk.cutPower()
    running.signal(SIGKILL)
    try broker.restart()

    let places = [
      "delayed": delayQueue(of: "delayed", by: .seconds(3600)),
      "retry": retryQueue(of: "retry", after: .seconds(3600)), "parked": "parked.failed",
    ]
    for queue in (queues + ["new"]).map({ places[$0] ?? $0 }) {
      // A quorum queue answers only after it has elected its leader.
      try waitUntil("'\(queue)' has its tasks") { ((try? waiting(in: queue, at: broker)) ?? 0) >= 5 }
      try expect(
        Set(drain(queue, at: broker).map { String($0.text.suffix(1)) }), equals: Set(Self.tasks), "\(queue)")
    }
  }

  @Test(arguments: ["", "--batch 1"]) func outputFilesOfDoneTasksSurvive(mode: String) throws {
    let disk = try LoopDisk()
    let queue = try emptyQueue()
    try sh(
      "publish \(queue); workq work \(queue) --drain --output-dir new/logs \(mode) -- awk 1", in: disk.path,
      at: .shared)
    try disk.cutPower()
    try expect(sh("sort new/logs/*", in: disk.path, at: .shared), equals: Self.tasks)
  }

  @Test func spoolAndFailedRecordsSurvive() throws {
    let disk = try LoopDisk()
    let queue = try emptyQueue()
    let spool = "--spool=state/spool"
    try sh("publish \(queue) \(spool) --url amqp://127.0.0.1:1", in: disk.path, at: .shared)
    try disk.cutPower()
    try sh(
      "publish \(queue).missing --no-declare --failed-to failed || [ $? = 78 ]", in: disk.path, at: .shared)
    try disk.cutPower()
    try expect(
      sh("workq publish --flush-spool \(spool); cat failed", in: disk.path, at: .shared), equals: Self.tasks)
    try expect(drain(queue).map(\.text), equals: Self.tasks)
  }
}
