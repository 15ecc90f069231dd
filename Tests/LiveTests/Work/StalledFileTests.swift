import Foundation
import TestSupport
import Testing

/// A worker whose `--output-dir` or `--metrics` is on a file system that stops responding.
@Suite(.live, .enabled(if: LoopDisk.isPossible, "it needs a file system of its own"))
final class StalledFileTests {
  private let queue = freshQueue("stalled")
  private let disk: LoopDisk
  private let gate: NamedPipe

  init() throws {
    disk = try LoopDisk()
    gate = try NamedPipe()
  }

  private var directory: String { "\(disk.path)/logs" }

  private func fileSizes() throws -> [Int] {
    try FileManager.default.contentsOfDirectory(atPath: directory).map {
      try Data(contentsOf: URL(filePath: "\(directory)/\($0)")).count
    }
  }

  /// Starts a worker with the task "first", and freezes the disk before the command goes on with `script`.
  private func startAndFreeze(_ options: [String], script: String) throws -> RunningProgram {
    try publish(["first"], to: queue)
    let start = "read task; [ $task != first ] || read x <'\(gate.path)'"
    let options = ["-v", "--output-dir", directory] + options
    let worker = try worker(queue, options, script: "\(start); \(script)").start()
    try worker.waitForStart(of: 1)
    try disk.freeze()
    try gate.write("\n")
    try worker.waitForError(".log' stalls")
    return worker
  }

  @Test(arguments: [[], ["--batch", "1"]])
  func `the command blocks, no task starts, the worker answers, and no output is lost`(mode: [String]) throws
  {
    let script = "[ $task != first ] || head -c 10000000 /dev/zero"
    let worker = try startAndFreeze(["-j", "2", "--count", "2"] + mode, script: script)
    try publish(["second"], to: queue)
    try waitUntil("ps shows both tasks") {
      let list = try Program.workq("ps", queue, "--json").run().output
      return list.contains("first") && list.contains("second")
    }
    #expect(!worker.hasStarted(2))
    #expect(!worker.error.contains("done"), "\(worker.error)")
    try disk.thaw()
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.ranges(of: "' stalls").count == 1, "\(result.error)")
    try expect(fileSizes().sorted(), equals: [0, 10_000_000])
  }

  @Test(.slow, arguments: [[], ["--batch", "1"]])
  func `the timeout of a blocked command uses no attempt`(mode: [String]) throws {
    let options = ["--timeout", "15s", "--max-attempts", "1", "--count", "1"] + mode
    let worker = try startAndFreeze(options, script: "head -c 10000000 /dev/zero")
    try worker.waitForError("timed out, but its output file had stalled; requeued")
    try expectWaiting(in: queue, equals: 1)
    try disk.thaw()
    try expect(worker.end().status, equals: 75)
  }

  @Test(.slow, .long, arguments: [10, 10_000_000])
  func `a short stall does not excuse a timeout`(byteCount: Int) throws {
    let options = ["--timeout", "30s", "--max-attempts", "1", "--count", "1"]
    let worker = try startAndFreeze(options, script: "head -c \(byteCount) /dev/zero; sleep 600")
    try disk.thaw()
    try expect(worker.end().status, equals: 1)
  }

  @Test(.slow)
  func `a stall at the timeout excuses a command with little output, which may use the same mount`()
    throws
  {
    let options = ["--timeout", "15s", "--max-attempts", "1", "--count", "1"]
    let worker = try startAndFreeze(options, script: "echo little; sleep 600")
    try worker.waitForError("timed out")
    try disk.thaw()
    try expect(worker.end().status, equals: 75)
  }

  @Test(.slow) func `an earlier stall excuses a timeout if it has blocked the command for half of its time`()
    throws
  {
    let options = ["--timeout", "20s", "--max-attempts", "1", "--count", "1"]
    let worker = try startAndFreeze(options, script: "head -c 10000000 /dev/zero; sleep 600")
    let stallTime = ContinuousClock.now
    try waitUntil("the stall has lasted for more than half of the timeout") {
      .now - stallTime > .seconds(11)
    }
    try disk.thaw()
    try expect(worker.end().status, equals: 75)
  }

  @Test func `a finished task is acked, and the exit waits for its output`() throws {
    let next = try emptyQueue("next")
    let worker = try startAndFreeze(["--drain", "--then", next], script: "echo result")
    try expectWaiting(in: next, equals: 1)
    try Program.workq("wait", queue).succeed()
    try disk.thaw()
    try expect(worker.end().status, equals: 0)
    try expect(fileSizes(), equals: ["result\n".count])
  }

  @Test func `a bounded run exits with 73 if a file is cut after a stall, when its task is done`() throws {
    let worker = try startAndFreeze(["--count", "1", "--grace", "0"], script: "echo result")
    try worker.wait(for: .done("first"))
    worker.signal(SIGTERM)
    try worker.waitForError("1 file of --output-dir is incomplete after a stall")
    try disk.thaw()
    try expect(worker.end().status, equals: 73)
  }

  @Test(arguments: [true, false])
  func `--grace and a second signal give up stalled output, and say so`(hasGrace: Bool) throws {
    let worker = try startAndFreeze(hasGrace ? ["--grace", "0"] : [], script: "echo result")
    try worker.wait(for: .done("first"))
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    if !hasGrace { worker.signal(SIGTERM) }
    try worker.waitForError("stalls, so that output is incomplete")
    // The process cannot be reaped while its thread waits for the disk.
    try waitUntil("the worker has exited") { !isAlive("\(worker.pid)") }
    try disk.thaw()
    try expect(worker.end().status, equals: hasGrace ? 0 : 143)
    try expectEmpty(queue)
  }

  @Test func `a task whose file cannot be created waits, and a stop requeues it`() throws {
    let worker = try worker(queue, ["--output-dir", directory], script: "true").start()
    try worker.wait(for: .consuming)
    try disk.freeze()
    try publish(["first"], to: queue)
    try worker.waitForError(".log' stalls")
    worker.signal(SIGTERM)
    try waitUntil("the worker has exited") { !isAlive("\(worker.pid)") }
    try expectWaiting(in: queue, equals: 1)
    try disk.thaw()
    try expect(worker.end().status, equals: 0)
  }

  @Test func `stalled metrics delay neither tasks nor the exit`() throws {
    try disk.freeze()
    try publish(["a", "b"], to: queue)
    let worker = try worker(queue, ["--drain", "--metrics", "\(disk.path)/m.prom"], script: "true").start()
    try worker.waitForError(": 2 done")
    try waitUntil("the worker has exited") { !isAlive("\(worker.pid)") }
    try disk.thaw()
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.ranges(of: "m.prom' stalls").count == 1, "\(result.error)")
  }

  /// Cancelling the subscription would delete this queue with its tasks.
  @Test(.slow) func `a worker keeps its subscription and its tasks during a long stall`() throws {
    try Program.workq("declare", queue, "--type", "classic", "--auto-delete").succeed()
    let worker = try worker(queue, ["--count", "2", "--output-dir", directory], script: "cat").start()
    try waitUntil("the worker consumes") { try consumers(of: queue) == 1 }
    try disk.freeze()
    try publish(["a", "b"], to: queue)
    try worker.waitForError(".log' stalls")
    let stallTime = ContinuousClock.now
    try waitUntil("the stall has lasted for long") { .now - stallTime > .seconds(11) }
    try expect(consumers(of: queue), equals: 1)
    try disk.thaw()
    try expect(worker.end().status, equals: 0)
    try expect(fileSizes(), equals: [1, 1])
  }
}
