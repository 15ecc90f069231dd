import Foundation
import TestSupport
import Testing

/// How `--rate` and `--pause-after` hold back the start of tasks.
@Suite(.live) struct WorkThrottlingTests {
  private let queue = freshQueue("throttling")

  @Test func `leaves tasks available to other consumers when --rate does not allow them to start`() throws {
    try publish(["a", "b", "c"], to: queue)
    let running = try worker(queue, ["--rate", "1/h", "-j", "3"], script: "cat; echo").start()
    try running.waitForOutput("a")
    try waitUntil("the others are available to other consumers") {
      try waiting(in: queue) == 2 && consumers(of: queue) == 0
    }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    try expectWaiting(in: queue, equals: 2)
  }

  /// The last queue refuses the `basic.get` that verifies its count.
  @Test(.everyVersion, arguments: [["classic"], ["quorum"], ["quorum", "--single-active-consumer"]])
  func `a drain does not wait for the time of the next start when no task waits`(type: [String]) throws {
    try Program.workq(["declare", queue, "--type"] + type).succeed()
    try publish(["a"], to: queue)
    let start = ContinuousClock.now
    let result = try worker(queue, ["--rate", "5/h", "--drain"], script: "cat").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "a")
    #expect(!result.error.contains("closed the channel"), "\(result.error)")
    #expect(start.duration(to: .now) < .seconds(300), "the next start would be in 12 minutes")
  }

  @Test func `a drain whose service is down ends after its first try, and leaves its tasks`() throws {
    try publish(["a", "b", "c"], to: queue)
    let options = ["--pause-after", "2", "--retry-delay", "100ms", "--drain"]
    let result = try worker(queue, options, script: "exit 1").run()
    #expect(result.status == 75, "\(result.error)")
    #expect(result.error.contains("tasks failed in a row (--pause-after)"), "\(result.error)")
    try waitUntil("all tasks are there") { try waiting(in: queue) == 3 }
  }

  @Test func `parks no task during an outage, tries one task at a time, and resumes afterwards`() throws {
    let directory = try ScratchDirectory()
    let gate = "\(directory.path)/up"
    let log = "\(directory.path)/log"
    let tasks = (1...24).map { "\($0)" }
    try publish(tasks, to: queue)
    let options = [
      "-j", "4", "--pause-after", "3", "--max-attempts", "2", "--retry-delay", "200ms", "--retry-max-delay",
      "400ms",
    ]
    let running = try worker(
      queue, options, script: "read -r t; echo x >>'\(log)'; [ -e '\(gate)' ] && echo $t"
    ).start()
    try running.waitForError("failed in a row: pausing; trying one task in")
    try waitUntil("five single tasks have failed") {
      running.error.ranges(of: "workq: still failing: trying another task in ").count >= 5
    }
    #expect(running.error.ranges(of: "failed in a row: pausing").count == 1)
    #expect(running.error.ranges(of: "the command must exit with 65").count == 1)
    #expect(running.error.contains(": the trial run failed: exit status 1, after "), "\(running.error)")
    let runs = try String(contentsOfFile: log, encoding: .utf8).split(separator: "\n").count
    #expect(runs < 24, "one at a time after the first few")
    #expect(!running.error.contains("parked"))
    try #require(FileManager.default.createFile(atPath: gate, contents: nil))
    try running.waitForError("the command works again: resuming")
    try waitUntil("all tasks are done") {
      Set(running.output.split(separator: "\n").map(String.init)) == Set(tasks)
    }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    try expect(exists("\(queue).failed"), equals: false)
  }

  @Test func `a pause is no idle time`() throws {
    let directory = try ScratchDirectory()
    try publish(["a", "b"], to: queue)
    let options = [
      "--pause-after", "1", "--retry-delay", "1s", "--drain", "--wait-for-retries", "--idle-timeout", "500ms",
    ]
    let script = "echo x >>'\(directory.path)/log'; [ $(wc -l <'\(directory.path)/log') -gt 2 ]"
    let result = try worker(queue, options, script: script).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.containsWhole("2 done"), "\(result.error)")
  }

  @Test(arguments: [["--rate", "0/s"], ["--rate", "5/d"], ["--pause-after", "0"]])
  func `exits with 64 and a hint when --rate or --pause-after is invalid`(options: [String]) throws {
    let result = try Program.workq(["work"] + options).run()
    #expect(result.status == 64)
    #expect(result.error.contains("(use "), "\(result.error)")
  }
}
