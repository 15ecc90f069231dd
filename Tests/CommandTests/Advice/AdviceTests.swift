import TestSupport
import Testing

@testable import workq

/// Warnings about an input or a command line that is probably meant differently, judged by its text alone.
@Suite(.units) struct AdviceTests {
  @Test(arguments: [
    ("a.jpg\nb.jpg\n", true), ("a.jpg\r\nb.jpg", true), ("a.jpg\n", false), ("", false),
    ("{\n  \"a\": 1\n}\n", false), ("To: a\r\n\r\nHello\r\n", false),
    ("a\n" + String(repeating: "b", count: 201), false),
  ])
  func `a list that is one task is recognised, and other text is not`(input: String, isList: Bool) {
    let note = InputAdvice.note(onSingleTask: Array(input.utf8))
    #expect(note == (isList ? "publishing 2 lines as one task (for one task per line, add --lines)" : nil))
  }

  @Test(arguments: ["publish", "call"]) func `a word beside --lines may be meant as the queue`(
    subcommand: String
  ) {
    let failure = #expect(throws: Failure.self) { try Invocation.parse([subcommand, "--lines", "nightly"]) }
    #expect(failure?.message.hasSuffix("(if it is the queue, write -q nightly)") == true)
    let named = #expect(throws: Failure.self) {
      try Invocation.parse([subcommand, "-q", "a", "--lines", "nightly"])
    }
    #expect(named?.message.hasSuffix("put -- before the task)") == true)
  }

  @Test func `declare names its queue if the only name is that for dead letters`() throws {
    let warnings = try CommandLines.settings(["declare", "--dead-letter", "orders"]).warnings
    #expect(warnings == ["declaring 'task_queue', because 'orders' is the value of --dead-letter"])
    try expect(CommandLines.settings(["declare", "mail", "--dead-letter", "orders"]).warnings, equals: [])
    try expect(CommandLines.settings(["declare", "--dead-letter=orders"]).warnings, equals: [])
  }
}
