import Foundation
import TestSupport
import Testing

/// `publish --wait` while workers and the broker die, and during an alarm.
@Suite(.live) final class PublishWaitFaultTests {
  private let broker: Broker
  private let queue = freshQueue("wait")

  init() throws { broker = try DisposableBroker.get() }

  private func publish(_ count: Int) throws -> RunningProgram {
    try Program.workq("publish", "--lines", "--wait", "--heartbeat", "2s", "-q", queue).at(broker)
      .start(input: Array((1...count).map { "\($0)\n" }.joined().utf8))
  }

  private func worker(_ script: String) throws -> RunningProgram {
    let options = ["-j", "2", "--prefetch", "4", "--retry-delay", "200ms", "--heartbeat", "2s", "--quiet"]
    return try Program.workq(["work", "-q", queue] + options + ["--", "sh", "-c", script]).at(broker).start()
  }

  @Test(.everyVersion) func `ends with the tasks although a worker and the broker are killed`() throws {
    let publish = try publish(200)
    let script = "read n; echo $n; sleep 0.05; [ $((n % 10)) != 0 ] || [ $WORKQ_ATTEMPT = 2 ]"
    let workers = try (0..<2).map { _ in try worker(script) }
    try workers[0].waitForOutput("\n", count: 20)
    workers[0].signal(SIGKILL)
    try workers[1].waitForOutput("\n", count: 60)
    try broker.kill()
    try broker.restart()
    let result = try publish.end(within: 180)
    #expect(result.status == 0, "\(result.error)")
    workers[1].signal(SIGTERM)
    _ = try workers[1].end()
  }

  @Test(.everyVersion) func `a killed worker loses no completion, however fast it is`() throws {
    try Program.workq("declare", "--type", "quorum", queue).at(broker).succeed()
    // The command kills its worker in mid-run, which a signal from the test could be too late for.
    let script = """
      count=0
      while read task; do
        echo 0 >&3
        count=$((count + 1))
        [ $count != 400 ] || kill -KILL $PPID
      done
      """
    let options = ["--resident=lines", "--window", "10"]
    let publish = try publish(1000)
    for _ in 1...2 {
      let result = try TestSupport.worker(queue, options, script: script).at(broker).run()
      #expect(result.status == 128 + SIGKILL)
    }
    let lastWorker = try worker("true")
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(lastWorker) {}
  }

  @Test(.everyVersion) func `a completion queue that does not answer holds up one task for a second`()
    throws
  {
    let publish = try publish(200)
    try waitUntil("the tasks are there") {
      try exists(queue, at: broker) && waiting(in: queue, at: broker) == 200
    }
    let completionQueue = try #require(try broker.completionQueue(of: queue))
    try broker.suspend(classicQueue: completionQueue)
    let worker = try TestSupport.worker(queue, ["--quiet"], script: "cat; echo").at(broker).start()
    // At one second for each task, this would exceed the time limit of two minutes.
    try worker.waitForOutput("\n", count: 200)
    try broker.resume(classicQueue: completionQueue)
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  /// Erlang never frees an atom, and the broker ends when it has five million.
  @Test(.everyVersion) func `a wait takes no atoms in the broker`() throws {
    let worker = try worker("true")
    var atomCounts: [Int] = []
    for _ in 1...2 {
      for _ in 1...30 { try Program.workq("publish", "--wait", "-q", queue, "task").at(broker).succeed() }
      let text = try broker.evaluate("erlang:system_info(atom_count)")
      atomCounts.append(try #require(Int(text.trimmingCharacters(in: .whitespacesAndNewlines))))
    }
    #expect(atomCounts[1] - atomCounts[0] < 30)
    withExtendedLifetime(worker) {}
  }

  @Test func `the limit holds while the broker is frozen`() throws {
    let options = ["--wait=8s", "--connect-timeout", "1m", "--json"]
    let publish = try Program.workq(["publish", "-q", queue, "task"] + options).at(broker).start()
    try publish.waitForOutput("published")
    try broker.freeze()
    defer { try? broker.thaw() }
    // Without the limit, the search for lost tasks would try to connect for a minute.
    try expect(publish.end(within: 40).status, equals: 75)
  }

  @Test func `hears after an alarm of the tasks that were done meanwhile`() throws {
    let publish = try publish(20)
    try waitUntil("the tasks are there") {
      try exists(queue, at: broker) && waiting(in: queue, at: broker) == 20
    }
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    let worker = try worker("cat")
    try expectEmpty(queue, at: broker, within: 120)
    try expectIdle(worker)
    try broker.clear(.memory)
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    worker.signal(SIGTERM)
    _ = try worker.end()
  }

  @Test(.long) func `names its completion queue if that does not respond after a reconnect`() throws {
    let proxy = try FaultProxy(to: broker)
    defer { proxy.stop() }
    let publisher = try Program.workq("publish", "--wait", "-q", queue, "-u", proxy.url(of: broker), "task")
      .start()
    try publisher.waitForError("has no worker")
    let completionQueue = try #require(try broker.completionQueue(of: queue))
    try broker.suspend(classicQueue: completionQueue)
    defer { try? broker.resume(classicQueue: completionQueue) }
    proxy.cut()
    try publisher.waitForError("cannot consume from queue '\(completionQueue)': no answer in time")
  }
}
