import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

/// Checks that no value of a header crashes workq, because anybody who can publish can set the headers that it reads.
@Suite(.units) struct HostileHeaderTests {
  private static let values: [FieldValue] =
    [
      .boolean(true), .void, .int64(.min), .int64(-1), .int64(.max), .uint64(.max), .float(.nan),
      .double(-1e300), .double(1e300), .decimal(scale: 255, value: .max), .octets([0xff]), .bytes([0, 0xff]),
      .timestamp(0), .timestamp(.max), .array([]), .array([.void, .table([:])]), .table([:]),
    ]
    + [
      "", "\0", "-1", "9e999", "ended after its time limit of -1e300 s",
      "ended after its time limit of nan s",
      "timed out after 99999999999999999999 d", "ended by signal -9223372036854775808", "exit status 1e400",
      String(repeating: "\u{301}", count: 3000),
    ].map { .text($0) }

  private static let names = [
    TaskHeaders.attempts, TaskHeaders.starts, TaskHeaders.reason, TaskHeaders.exitStatus, TaskHeaders.signal,
    TaskHeaders.firstFailure, TaskHeaders.lastFailure, TaskHeaders.host, TaskHeaders.stderr,
    TaskHeaders.firstError,
    TaskHeaders.callTimeout, TaskHeaders.queue, TaskHeaders.exchange, TaskHeaders.routingKey,
    "x-delivery-count", "x-acquired-count", "x-death", "x-first-death-queue", "x-first-death-reason",
    "traceparent", "tracestate", "mine",
  ]

  /// Passes a task with these headers to all code that reads headers.
  private func read(_ headers: FieldTable) {
    let task = task(Array("body".utf8), isRedelivered: true) { $0.headers = headers }
    _ = PeekReport.lines(task, number: 1)
    _ = PeekReport.json(task, queue: "q", position: 1).serialized
    var list = TaskList(width: 80) { _ in }
    list.add(task)
    list.flush()
    var summary = FailureSummary()
    summary.add(task, in: QueueFamily.Member(name: "q.failed", role: .failed))
    _ = FailureSummary.lines([("q", summary)], width: 80)
    _ = task.history.mustBeReplaced(on: BrokerVersion(major: 3, minor: 10))
    _ = task.replacement(in: "q", starts: task.history.recordedStarts + 1)
    _ = task.message.copyForMove(keepingAttempts: true)
    let heldTask = HeldTask(task, from: TaskQueue("q"), at: .now)
    heldTask.beginAttempt(number: 1, attempt: task.attempt, at: .now)
    _ = TaskEnvironment(heldTask).bytes
    for format in [TaskFormat.jsonl, .lines] {
      var bytes: [UInt8] = []
      format.append(heldTask, number: 1, to: &bytes)
    }
    _ = RetryPolicy().delay(afterAttempt: task.attempt)
    let callResult = PendingCall.Result.replied(task.message)
    _ = callResult.status
    _ = callResult.failure
  }

  @Test(arguments: names) func `any value can be read from the header`(name: String) {
    for value in Self.values {
      read([name: value])
      guard name == "x-death" else { continue }
      // Also put the value into the fields of an entry, in the structure that the broker gives to `x-death`.
      let entry: FieldTable = [
        "count": value, "reason": value, "queue": value, "time": value, "routing-keys": value,
      ]
      read([name: .array([.table(entry)])])
    }
  }
}
