import Foundation
import TestSupport
import Testing

/// No task is lost under faults: 1000 tasks pass through a queue that holds 500 and rejects more.
///
/// Workers are killed and stopped, `peek` reads the queue, connections are cut and frozen, and the broker is
/// restarted. The times and the kinds of faults come from a fixed seed.
///
/// When RabbitMQ starts, it drops the oldest tasks of a classic queue that exceeds its length limit, even
/// with the overflow policy reject-publish. The queue exceeds its limit by the tasks that workers had.
/// RabbitMQ dead-letters the dropped tasks, and the test moves them back.
@Suite(.live, .long) struct WorkProofTests {
  private static let count = 1000

  /// The files that the commands write to.
  private final class Records {
    private let directory: ScratchDirectory

    init() throws {
      directory = try ScratchDirectory()
    }

    var path: String { directory.url.appending(path: "done").path }

    /// The completed tasks, one per line; short appends of several processes do not mix.
    var done: [String] {
      let text = try? String(contentsOfFile: path, encoding: .utf8)
      return text?.split(separator: "\n").map(String.init) ?? []
    }
  }

  /// Injects faults while the workers run, until about 80 % of the tasks are done.
  ///
  /// - Returns: the broker, with the remaining tasks, and the number of faults of each kind.
  private func injectFaults(
    _ queue: String, _ type: String, _ tasks: [String], work: Program, records: Records
  ) throws -> (broker: Broker, faults: [String: Int]) {
    var random = SeededRandom(seed: 5)
    let broker = try DisposableBroker.get()
    let proxy = try FaultProxy(to: broker)
    defer { proxy.stop() }
    let far = work.at(broker.with(url: proxy.url(of: broker)))
    let dropped = "\(queue).dropped"
    let limit =
      ["--max-length", "\(tasks.count / 2)", "--overflow", "reject-publish"]
      + (type == "classic" ? ["--dead-letter", dropped] : [])
    try expect(
      Program.workq(["declare", "--type", type, queue] + limit).at(broker).run().status, equals: 0)
    try broker.writeDefinitions()
    let publisher = try Program.workq("publish", "-l", "--retry-for", "10m", "-q", queue).at(broker)
      .start(input: Array(tasks.joined(separator: "\n").utf8))
    func startWorker() throws -> RunningProgram {
      let worker = try far.start()
      try worker.wait(for: .consuming)
      return worker
    }
    var workers = try (0..<3).map { _ in try startWorker() }
    var faults: [String: Int] = [:]
    let faultCount = 24
    for number in 1...faultCount {
      let mark = number * tasks.count * 9 / 10 / faultCount
      let errors = { workers.map { $0.error.suffix(500) } }
      try waitUntil("\(mark) are done (\(errors()))") { records.done.count >= mark * 9 / 10 }
      let victim = Int.random(in: workers.indices, using: &random)
      let fault = number == faultCount / 2 ? "restart" : Self.faults.randomElement(using: &random) ?? ""
      faults[fault, default: 0] += 1
      switch fault {
      case "kill": workers[victim].signal(SIGKILL)
      case "stop": workers[victim].signal(SIGTERM)
      case "cut": proxy.cut()
      case "look":
        try expect(Program.workq("peek", "-c", "50", queue).at(broker).run().status, equals: 0)
      case "freeze":
        proxy.set(.frozen)
        usleep(UInt32.random(in: 50_000...300_000, using: &random))
        proxy.set(.normal)
      default:
        try broker.stop()
        try broker.restart()
      }
      if ["kill", "stop"].contains(fault) {
        let result = try workers[victim].end()
        if fault == "kill" { #expect(result.status == 137) } else { expectStopped(result) }
        workers[victim] = try startWorker()
      }
    }
    let published = try publisher.end()
    #expect(published.status == 0, "\(published.error)")
    for worker in workers { worker.signal(SIGTERM) }
    for worker in workers {
      expectStopped(try worker.end())
    }
    if type == "classic" {
      let moved = try Program.workq("move", dropped, queue).at(broker).run()
      #expect(moved.status == 0, "\(moved.error)")
    }
    return (broker, faults)
  }

  /// Expects that a worker has stopped with all its acks confirmed, unless the signal came while it was disconnected.
  private func expectStopped(_ result: Program.Result) {
    let connections = result.error.matches(of: /connection lost|connected again/).map { String($0.0) }
    #expect(
      result.status == 0 || (result.status == 75 && connections.last == "connection lost"), "\(result.error)")
  }

  private static let faults = ["kill", "kill", "stop", "stop", "cut", "cut", "freeze", "look"]

  private func program(_ queue: String, _ options: [String], script: String) -> Program {
    worker(
      queue, ["-j", "4", "--prefetch", "8", "--heartbeat", "2s", "--retry-for", "10m"] + options,
      script: script)
  }

  @Test(arguments: ["classic", "quorum"])
  func `tasks that always fail are parked, all others are done, and none is both`(type: String) throws {
    let queue = freshQueue()
    let records = try Records()
    let ids = (1...Self.count).map { "id-\($0)" }
    // Every tenth task always fails; the other even ones fail at their first attempt.
    let script = """
      read id; n=${id#id-}
      [ $((n % 10)) = 0 ] && exit 3
      [ $((n % 2)) = 0 ] && [ $WORKQ_ATTEMPT = 1 ] && exit 75
      echo $id >> '\(records.path)'
      """
    let bad = Set((1...Self.count).filter { $0 % 10 == 0 }.map { "id-\($0)" })
    let options = ["--max-attempts", "2", "--retry-delay", "1s"]
    let (broker, faults) = try injectFaults(
      queue, type, ids, work: program(queue, options, script: script), records: records)
    // Tasks that the broker is dead-lettering appear in no ready count.
    let good = Set(ids).subtracting(bad)
    let last = try program(queue, options, script: script).at(broker).start()
    try last.wait(for: .consuming)
    let failed = "\(queue).failed"
    let look = Program.workq("peek", "--json", "-c", "\(Self.count)", failed).at(broker)
    try waitUntil("every task is done or parked (\(last.error.suffix(2000)))", within: 600) {
      guard Set(records.done) == good, try waiting(in: failed, at: broker) >= bad.count else { return false }
      let bodies = try look.run().output.matches(of: /"body":"([^"]*)"/).map { String($0.1) }
      // A duplicate may still be retried. Counting the queues in the order in which it passes them cannot miss it.
      let route = [queue, retryQueue(of: queue, after: .seconds(1)), queue]
      return try Set(bodies) == bad && route.allSatisfy { try broker.taskCount(in: $0) == 0 }
    }
    last.signal(SIGTERM)
    try expect(last.end().status, equals: 0)
    let parked = try takeAll(from: failed, at: broker)
    let done = records.done
    #expect(Set(parked) == bad)
    #expect(Set(done) == good)
    try expectEmpty(queue, at: broker)
    try expectEmpty(retryQueue(of: queue, after: .seconds(1)), at: broker)
    print(
      "\(type): \(done.count - Set(done).count) tasks were done twice and \(parked.count - bad.count) parked twice, "
        + "with \(faults)")
  }

  /// Drains a queue and returns the bodies of its tasks.
  private func takeAll(from queue: String, at broker: Broker) throws -> [String] {
    let result = try worker(queue, ["--drain", "--quiet", "--max-attempts", "0"], script: "cat; echo")
      .at(broker).run()
    return result.outputLines
  }
}
