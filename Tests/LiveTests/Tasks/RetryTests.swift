import Foundation
import TestSupport
import Testing

@Suite(.live) struct RetryTests {
  private func parked(_ count: Int) throws -> String {
    let queue = try emptyQueue()
    try expect(Program.workq("declare", "\(queue).failed", "--type", "quorum").run().status, equals: 0)
    let lines = (0..<count).map { number in
      #"{"body": "\#(number)", "message_id": "id-\#(number)", "headers": {"x-workq-attempts": 5}}"# + "\n"
    }
    let publish = Program.workq("publish", "-q", "\(queue).failed", "--jsonl")
    try expect(publish.run(input: Array(lines.joined().utf8)).status, equals: 0)
    return queue
  }

  @Test func `retry moves tasks back in order, and removes their attempts without --keep-attempts`() throws {
    let queue = try parked(2)
    try Program.workq("retry", queue, "-c", "1").succeed()
    try Program.workq("retry", queue, "--keep-attempts").succeed()
    let script = "echo $(cat): $WORKQ_ATTEMPT"
    let work = try worker(queue, ["--drain", "--max-attempts", "10"], script: script).run()
    #expect(work.output == "0: 1\n1: 6\n", "\(work.error)")
  }

  @Test func `retry --id moves only the tasks with the given ids and keeps the order of the others`() throws {
    let queue = try parked(100)
    let result = try Program.workq("retry", queue, "--id", "id-3", "--id", "id-77").run()
    #expect(result.output == "\(queue).failed -> \(queue): 2 moved, 98 left\n")
    try expect(bodies(queue), equals: ["3", "77"])
    let rest = (0..<100).filter { $0 != 3 && $0 != 77 }.map(String.init)
    try expect(bodies("\(queue).failed"), equals: rest)
  }

  @Test func `moves nothing when --dry-run is given`() throws {
    let queue = try parked(5)
    let result = try Program.workq("retry", queue, "--id", "id-3", "--dry-run").run()
    #expect(result.status == 0)
    #expect(result.outputLines.count == 3)
    #expect(result.outputLines.dropFirst().first?.hasPrefix("id-3 ") == true)
    #expect(result.outputLines.last == "\(queue).failed -> \(queue): 1 would be moved, 4 left")
    try expect(bodies("\(queue).failed"), equals: (0..<5).map(String.init))
    try expect(bodies(queue), equals: [])
  }

  @Test(.everyVersion) func `retry --through waits for tasks that a look has`() throws {
    let queue = try parked(20)
    let retry = try Program.workq("retry", queue, "--through", "sleep 0.04; cat").start()
    try waitUntil("it has begun") { try waiting(in: queue) > 0 }
    try expect(Program.workq("peek", "\(queue).failed", "-c", "100").run().status, equals: 0)
    let result = try retry.end()
    #expect(result.output == "\(queue).failed -> \(queue): 20 moved\n", "\(result.error)")
  }

  @Test func `retry --now finds what workers of 1.0 have left`() throws {
    let queue = freshQueue()
    try expect(
      Program.workq("declare", queue, "\(queue).retry.10000", "\(queue).retry.40000").run().status, equals: 0)
    for delay in [10_000, 40_000] { try publish(["after \(delay)"], to: "\(queue).retry.\(delay)") }
    let result = try Program.workq("retry", queue, "--now").run()
    #expect(result.outputLines.count == 2, "\(result.output)\(result.error)")
    try expect(waiting(in: queue), equals: 2)
  }

  @Test func `retry creates a work queue that was deleted`() throws {
    let queue = try parked(2)
    try expect(Program.workq("purge", "--delete", "--force", queue).run().status, equals: 0)
    let result = try Program.workq("retry", queue).run()
    #expect(result.output == "\(queue).failed -> \(queue): 2 moved\n", "\(result.error)")
  }

  @Test func `retry --through replaces each body, and leaves tasks whose command fails or prints nothing`()
    throws
  {
    let queue = try parked(5)
    let script =
      #"n=$(cat); echo "why $n" >&2; [ "$n" != 3 ] || exit 7; [ "$n" = 1 ] || echo "$WORKQ_MESSAGE_ID $n""#
    let result = try Program.workq("retry", queue, "--through", script).run()
    #expect(result.status == 3, "\(result.error)")
    #expect(result.output == "\(queue).failed -> \(queue): 3 moved, 2 left\n")
    #expect(result.error.contains("why 3\nworkq: 3: not retried: exit status 7\n"), "\(result.error)")
    #expect(result.error.contains("workq: 1: not retried: it printed nothing\n"), "\(result.error)")
    try expect(bodies(queue), equals: ["id-0 0", "id-2 2", "id-4 4"])
    try expect(bodies("\(queue).failed"), equals: ["1", "3"])
  }

  @Test func `retry --through leaves a task parked whose new body no broker would accept`() throws {
    let queue = try parked(1)
    let result = try Program.workq("retry", queue, "--through", "head -c 513M /dev/zero").run()
    #expect(result.status == 1)
    #expect(result.error.contains("0: not retried: its output is larger than 512 MiB"), "\(result.error)")
    try expect(bodies("\(queue).failed"), equals: ["0"])
  }

  /// The command makes an endless output for the first task, and repairs the second.
  private static let endlessRepair = #"if [ "$(cat)" = 0 ]; then yes; else echo repaired; fi"#

  @Test func `retry --through stops a command whose output never ends, and continues`() throws {
    let queue = try parked(2)
    let result = try Program.workq("retry", queue, "--through", Self.endlessRepair).run()
    #expect(result.status == 3)
    #expect(result.error.contains("0: not retried: its output is larger than 512 MiB"), "\(result.error)")
    try expect(bodies("\(queue).failed"), equals: ["0"])
    try expect(bodies(queue), equals: ["repaired"])
  }

  @Test(.enabled(if: SmallDisk.isPossible, "only root may mount a small disk"))
  func `retry --through stops a command whose endless output has filled the disk`() throws {
    let disk = try SmallDisk()
    defer { withExtendedLifetime(disk) {} }
    let queue = try parked(2)
    var retry = Program.workq("retry", queue, "--through", Self.endlessRepair)
    retry.environment["TMPDIR"] = disk.path
    let result = try retry.run()
    #expect(result.status == 3)
    #expect(result.error.contains("0: not retried: its output does not fit in TMPDIR"), "\(result.error)")
    try expect(bodies("\(queue).failed"), equals: ["0"])
    try expect(bodies(queue), equals: ["repaired"])
  }

  @Test func `a signal stops the command of retry --through, and its task stays parked`() throws {
    let queue = try parked(2)
    let file = try TemporaryFile("")
    let retry = try Program.workq("retry", queue, "--through", "rm '\(file.path)'; sleep 3600").start()
    try waitUntil("the command runs") { !FileManager.default.fileExists(atPath: file.path) }
    retry.signal(SIGTERM)
    try expect(retry.end().status, equals: 128 + SIGTERM)
    try expect(bodies("\(queue).failed"), equals: ["0", "1"])
    try expect(bodies(queue), equals: [])
  }

  @Test func `retry --through takes each task when it is its turn`() throws {
    let queue = try parked(3)
    let gate = try TemporaryFile("")
    let script = "while [ -e '\(gate.path)' ]; do sleep 0.05; done; cat"
    let retry = try Program.workq("retry", queue, "--through", script).start()
    try waitUntil("the command has a task") { try waiting(in: "\(queue).failed") == 2 }
    try FileManager.default.removeItem(atPath: gate.path)
    let end = try retry.end()
    #expect(end.output == "\(queue).failed -> \(queue): 3 moved\n", "\(end.error)")
    try expect(bodies(queue), equals: ["0", "1", "2"])
  }

  /// The tasks that are not selected are held by a few consumers, and requeued at the end.
  @Test(.everyVersion) func `retry --through keeps the order of the tasks that are not selected`() throws {
    let queue = try parked(100)
    let chosen = (0..<50).map { 2 * $0 }
    let others = (0..<50).map { 2 * $0 + 1 }
    let ids = chosen.flatMap { ["--id", "id-\($0)"] }
    let retry = try Program.workq(["retry", queue, "--through", "cat"] + ids).run()
    #expect(retry.output == "\(queue).failed -> \(queue): 50 moved, 50 left\n", "\(retry.error)")
    try expect(bodies(queue), equals: chosen.map(String.init))
    try expect(bodies("\(queue).failed"), equals: others.map(String.init))
  }

  @Test func `retry --through runs the command for no more tasks than --count allows`() throws {
    let queue = try parked(3)
    let retry = try Program.workq("retry", queue, "-c", "1", "--through", "echo ran >&2; exit 1").run()
    #expect(retry.status == 1, "\(retry.error)")
    #expect(retry.error.ranges(of: "ran\n").count == 1, "\(retry.error)")
    try expect(bodies("\(queue).failed"), equals: ["1", "2", "0"])
  }

  @Test(.slow) func `a command of retry --through that ignores TERM is killed`() throws {
    let queue = try parked(1)
    let file = try TemporaryFile("")
    let script = "trap '' TERM; rm '\(file.path)'; while :; do sleep 0.1; done"
    let retry = try Program.workq("retry", queue, "--through", script).start()
    try waitUntil("the command runs") { !FileManager.default.fileExists(atPath: file.path) }
    retry.signal(SIGTERM)
    try expect(retry.end().status, equals: 128 + SIGTERM)
    try expect(bodies("\(queue).failed"), equals: ["0"])
  }

  @Test func `retry --through says that a command wants the terminal`() throws {
    let queue = try parked(1)
    let retry = try Program.workq("retry", queue, "--through", "read answer </dev/tty").inTerminal().start()
    try waitUntil("it says so") { retry.output.contains("it tried to use the terminal") }
    retry.signal(SIGTERM)
    _ = try retry.end()
    try expect(bodies("\(queue).failed"), equals: ["0"])
  }

  @Test func `exits with 0 when there is no failed queue`() throws {
    let queue = try emptyQueue()
    let result = try Program.workq("retry", queue).run()
    #expect(result.status == 0)
    #expect(
      result.error
        == "workq: no task is parked in '\(queue).failed' (to see all tasks: workq peek \(queue) --all)\n")
    let json = try Program.workq("retry", queue, "--json").run()
    #expect(json.output == #"{"from":"\#(queue).failed","left":0,"moved":0,"to":"\#(queue)"}"# + "\n")
  }
}
