import Foundation
import TestSupport
import Testing

@Suite(.live) struct ResourceUsageTests {
  @Test(
    .slow, .disabled(if: TestEnvironment.isSanitized, "a child inherits the sanitizer's memory"),
    arguments: [[], ["--batch", "1"]])
  func `the job log has the processor time and the memory of each command, not of earlier ones`(
    mode: [String]
  ) throws {
    let queue = freshQueue()
    try publish(["large", "small"], to: queue)
    let script = """
      read task; [ $task = small ] || python3 -c 'import time
      x = b"x" * (200 << 20)
      while time.process_time() < 0.5: pass'; true
      """
    let result = try worker(queue, ["--drain", "--json"] + mode, script: script).succeed()
    let events = try result.outputLines.filter { $0.contains(#""event":"done""#) }.map {
      try #require(JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
    }
    #expect(events.map { ($0["cpu_seconds"] as? Double).map { $0 >= 0.5 } } == [true, false], "\(events)")
    #expect(events.map { ($0["max_rss_bytes"] as? Int).map { $0 / (200 << 20) } } == [1, 0], "\(events)")
  }
}
