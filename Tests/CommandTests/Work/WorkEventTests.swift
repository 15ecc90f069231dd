import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct WorkEventTests {
  @Test func `an event about a task names the queue that it came from`() {
    var options = Worker.Options()
    options.queues = ["first", "second"]
    let report = WorkReport(output: OutputSettings(), options: options)
    let heldTask = HeldTask(task([]), from: TaskQueue("second"), at: .now)
    let events: [WorkerEvent] = [
      .attemptStarted(heldTask), .possibleDuplicate(heldTask), .replaced(heldTask, recordedStarts: 1),
      .replacementFailed(heldTask, reason: ""), .unpublishable(heldTask, reason: ""),
      .outputUndeliverable(heldTask, queue: "answers", reason: "", isUnroutable: false),
      .commandStopped(heldTask, signal: 21), .nearConsumerTimeout(heldTask, limit: .zero),
      .longTask(heldTask, runTime: .zero),
    ]
    for event in events {
      let line = report.jsonObject(for: event)?.serialized ?? ""
      #expect(line.contains(#""queue":"second""#), "\(line)")
    }
  }
}
