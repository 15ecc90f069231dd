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
    let job = HeldTask(task([]), from: TaskQueue("second"), at: .now)
    let events: [WorkerEvent] = [
      .attemptStarted(job), .possibleDuplicate(job), .replaced(job, recordedStarts: 1),
      .replacementFailed(job, reason: ""),
      .unpublishable(job, reason: ""),
      .outputUndeliverable(job, queue: "answers", reason: "", isUnroutable: false),
      .commandStopped(job, signal: 21), .nearConsumerTimeout(job, limit: .zero),
    ]
    for event in events {
      let line = report.jsonObject(for: event)?.serialized ?? ""
      #expect(line.contains(#""queue":"second""#), "\(line)")
    }
  }
}
