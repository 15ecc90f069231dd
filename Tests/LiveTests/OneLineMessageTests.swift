import TestSupport
import Testing

/// Tests that a newline in somebody's text does not begin a line in the log.
@Suite(.live) struct OneLineMessageTests {
  @Test func `in the name of a reply queue`() throws {
    let queue = try emptyQueue()
    try SeenMessage.put("a", #"{"reply_to": "gone\nsecond line"}"#, to: queue)
    let log = try worker(queue, ["--count", "1", "--reply"], script: "cat").run().error
    #expect(log.contains(#"'gone\nsecond line'"#), "\(log)")
    #expect(!log.contains("\nsecond line"), "\(log)")
    #expect(!log.contains("workq declare"), "\(log)")
  }

  @Test func `in the name of a file`() throws {
    let error = try Program.workq("publish", "-f", "missing\nsecond line").run().error
    #expect(error.contains("second line"), "\(error)")
    #expect(!error.contains("\nsecond line"), "\(error)")
  }
}
