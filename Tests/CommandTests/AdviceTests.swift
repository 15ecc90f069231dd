import TestSupport
import Testing

@testable import workq

/// What a command line may not mean, by its text alone.
@Suite(.units) struct AdviceTests {
  @Test func `declare names its queue if the only name is that for dead letters`() throws {
    let warnings = try CommandLines.settings(["declare", "--dead-letter", "orders"]).warnings
    #expect(warnings == ["declaring 'task_queue', because 'orders' is the value of --dead-letter"])
    try expect(CommandLines.settings(["declare", "mail", "--dead-letter", "orders"]).warnings, equals: [])
    try expect(CommandLines.settings(["declare", "--dead-letter=orders"]).warnings, equals: [])
  }
}
