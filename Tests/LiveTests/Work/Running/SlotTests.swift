import Foundation
import TestSupport
import Testing

/// The variable `WORKQ_SLOT`.
@Suite(.live) struct SlotTests {
  private let queue = freshQueue("slot")

  /// A command leaves a process behind that has the lock of its slot, so the slot must stay in use until that is gone.
  @Test(arguments: [[], ["--batch", "1"], ["--resident=lines", "--max-tasks", "1"]])
  func `no two commands have the same slot at a time`(mode: [String]) throws {
    let directory = try ScratchDirectory()
    try publish((1...9).map(String.init), to: queue)
    let script = """
      cd '\(directory.path)'; exec 9>$WORKQ_SLOT; flock -n 9 || exit 65
      until [ -e 1 ] && [ -e 2 ] && [ -e 3 ]; do sleep 0.05; done
      read task; sleep 600 & echo $WORKQ_SLOT; echo '\(mode.contains("--batch") ? "#1 0" : "0")' >&3
      """
    var program = worker(queue, ["-j", "3", "--drain", "--output", "passthrough"] + mode, script: script)
    // A worker that runs as a command does not pass its own slot on.
    program.environment["WORKQ_SLOT"] = "7"
    let result = try program.succeed()
    #expect(result.outputLines.count == 9, "\(result.error)")
    #expect(Set(result.outputLines) == ["1", "2", "3"])
  }

  @Test func `the placeholders of GNU parallel stay as they are, and a warning names the variables`() throws {
    try publish(["a"], to: queue)
    let result = try Program.workq("work", queue, "--drain", "-I", "--", "echo", "{}", "{%}", "{#}").succeed()
    #expect(result.output == "a {%} {#}\n")
    #expect(result.error.contains("leaves '{%}' as it is (for the number of the job, read $WORKQ_SLOT"))
    #expect(result.error.contains("$WORKQ_MESSAGE_ID"))
    let refused = try Program.workq("work", queue, "-I", "--", "echo", "{%}").run()
    #expect(refused.status == 64)
    #expect(refused.error.contains("$WORKQ_SLOT"))
    let shell = try Program.workq(
      "work", queue, "--drain", "-I", "--", "sh", "-c", "echo ${#} $1", "sh", "{}"
    ).succeed()
    #expect(shell.error == "")
  }
}
