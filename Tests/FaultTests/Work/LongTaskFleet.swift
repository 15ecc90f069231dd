import Foundation
import TestSupport
import Testing

/// Twelve tasks that run until the test ends them, on workers of which some are full, some have a free job, and some are idle.
final class LongTaskFleet {
  static let taskCount = 12

  let queue = freshQueue("fleet")
  private let broker: Broker
  private let directory: ScratchDirectory
  private var workers: [RunningProgram] = []

  /// Starts the workers, each with one of the URLs, and returns when the tasks are old enough for workers to expect claims.
  init(type: String, at broker: Broker, urls: [String]) throws {
    directory = try ScratchDirectory()
    self.broker = broker
    try Program.workq("declare", "--type", type, queue).at(broker).succeed()
    try publish((1...Self.taskCount).map { "task\($0)" }, to: queue, at: broker)
    let script = """
      read task; echo $task >>'\(directory.path)/starts'
      while [ -d '\(directory.path)' ] && [ ! -e '\(directory.path)/end' ]; do sleep 1; done
      """
    for (number, jobs) in [4, 4, 3, 2, 2, 1].enumerated() {
      let options = ["--json", "-j", "\(jobs)", "-u", urls[number % urls.count]]
      workers.append(try worker(queue, options, script: script).start())
      try workers[number].waitForOutput(#""event":"consuming""#)
    }
    try waitUntil("all tasks run") { starts.count == Self.taskCount }
    try waitUntil("the tasks and the workers are 30 seconds old") {
      let ages = try list().compactMap { $0["seconds"] as? Double }
      return ages.count == Self.taskCount && ages.allSatisfy { $0 > 32 }
    }
  }

  /// The bodies of the tasks, once for each start.
  var starts: [Substring] {
    (try? String(contentsOfFile: "\(directory.path)/starts", encoding: .utf8))?.split(separator: "\n") ?? []
  }

  /// Waits until the delivery of each task is with its claimant or a keeper again, and checks that none has started twice.
  func expectRecovery(after fault: String) throws {
    var recoveredCount = 0
    // Workers take a moment to notice an outage, so one good reading proves nothing.
    try waitUntil("the workers have recovered from \(fault)", within: 300) {
      let states = try list().map { $0["state"] as? String }
      let hasRecovered = states.count == Self.taskCount && states.allSatisfy { $0 == "running" }
      recoveredCount = hasRecovered ? recoveredCount + 1 : 0
      return recoveredCount == 3 || starts.count > Self.taskCount
    }
    try #require(starts.count == Self.taskCount, "after \(fault): \(workers.map(\.error))")
  }

  /// Ends the tasks, and checks that each was started once, has counted as done, and has left its queue.
  func finish() throws {
    try #require(FileManager.default.createFile(atPath: "\(directory.path)/end", contents: nil))
    try Program.workq("wait", queue, "--force", "--timeout", "5m").at(broker).succeed()
    for worker in workers { worker.signal(SIGTERM) }
    let results = try workers.map { try $0.end() }
    let summaries = results.flatMap(\.outputLines).filter { $0.contains(#""event":"stopped""#) }
    let doneCounts = summaries.compactMap { $0.firstMatch(of: /"done":(\d+)/).flatMap { Int($0.1) } }
    #expect(starts.count == Self.taskCount, "\(results.map(\.error))")
    #expect(doneCounts.reduce(0, +) == Self.taskCount, "\(results.map(\.error))")
    #expect(results.contains { $0.output.contains(#""event":"kept""#) }, "no worker had to keep a task")
    try expectEmpty(queue, at: broker)
  }

  /// Returns the tasks that `workq ps` shows; none while the broker is down.
  private func list() throws -> [[String: Any]] {
    try Program.workq("ps", "--json", queue).at(broker).run().outputLines.compactMap {
      try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any]
    }
  }
}
