import Foundation
import TestSupport
import Testing

/// Tests the subcommands that read a queue, while another consumer is its single active consumer.
@Suite(.live, .everyVersion) struct SingleActiveConsumerTests {
  @Test(.slow, arguments: ["classic", "quorum"])
  func `every reader refuses with 78, and the worker gets its tasks in order`(type: String) throws {
    let queue = freshQueue()
    let target = try emptyQueue()
    try Program.workq("declare", queue, "--type", type, "--single-active-consumer").succeed()
    try publish(["1", "2", "3", "4"], to: queue)
    let gate = try NamedPipe()
    let script = #"task=$(cat); echo "$task"; [ "$task" != 1 ] || head -n 1 '\#(gate.path)' >/dev/null"#
    let active = try worker(queue, ["--drain", "--prefetch", "1"], script: script).start()
    try active.waitForOutput("1\n")
    let readers = [
      ["peek", queue], ["move", queue, target], ["work", queue, "--dry-run", "--", "true"],
    ]
    for arguments in readers {
      let result = try Program.workq(arguments).run()
      #expect(result.status == 78, "\(arguments): \(result.error)")
      #expect(result.error.contains("single active consumer"), "\(arguments): \(result.error)")
    }
    try gate.write("go\n")
    try expect(active.end().outputLines, equals: ["1", "2", "3", "4"])
  }

  @Test func `a classic queue is read beside a busy worker, and without its active consumer`() throws {
    let shared = try emptyQueue()
    try publish(["1", "2", "3"], to: shared)
    let busy = try worker(shared, ["--prefetch", "1"], script: "echo busy; sleep 600").start()
    try busy.waitForOutput("busy")
    try expect(bodies(shared), equals: ["2", "3"])

    let single = freshQueue()
    try Program.workq("declare", single, "--type", "classic", "--single-active-consumer").succeed()
    try expect(bodies(single), equals: [])
    try publish(["1", "2"], to: single)
    try expect(bodies(single), equals: ["1", "2"])
  }
}
