internal import AMQP
internal import SystemSupport

/// The newest results that the worker could not ack, because their channel had closed and the redelivery went
/// elsewhere.
///
/// A task that runs longer than the broker's `consumer_timeout` loses its channel on every worker. The task can only
/// end when it is redelivered to a worker that has already run it, which may be hours later. No time limit is right for
/// a result, because a worker never learns that another worker has acked the task. So the results are limited in number
/// and size, and the tasks' bodies are not retained.
///
/// `ResultRetainer` adds a result when its task stops awaiting the redelivery, which is after a minute or at a shutdown. A
/// retained result is not a task that the worker holds: it does not appear in `ps`, and does not delay the worker's exit.
struct RetainedResults {
  /// What the worker remembers about a task that it has run.
  enum Entry {
    case result(RetainedResult)
    /// The task has outlasted the consumer timeout, and has nothing that tells it apart from an equal, newer task.
    ///
    /// The result must not settle such a delivery. The worker gives the task an identity instead, so that its next
    /// result can.
    case anonymous

    fileprivate var byteCount: Int {
      guard case .result(let result) = self else { return 0 }
      return result.byteCount
    }
  }

  private let maxCount: Int
  private let maxBytes: Int
  /// The entries by their sequence numbers, the oldest first.
  private var entries: TagWindow<(fingerprint: Int, entry: Entry)> = TagWindow()
  private var sequenceNumberByFingerprint: [Int: UInt64] = [:]
  private var lastSequenceNumber: UInt64 = 0
  private var byteCount: Int = 0

  /// Creates an empty store.
  ///
  /// By default, it has room for two outputs of the largest size that can be published.
  init(maxCount: Int = 10_000, maxBytes: Int = 2 * CommandOutput.maxCapturedStdoutSize) {
    self.maxCount = maxCount
    self.maxBytes = maxBytes
  }

  /// Retains an entry for the task of a delivery, and evicts the oldest entries beyond the limits.
  mutating func insert(_ entry: Entry, for delivery: Delivery, from queue: String) {
    let fingerprint = delivery.fingerprint(in: queue)
    _ = removeEntry(fingerprint: fingerprint)
    lastSequenceNumber += 1
    entries.append((fingerprint, entry), tag: lastSequenceNumber)
    sequenceNumberByFingerprint[fingerprint] = lastSequenceNumber
    byteCount += entry.byteCount
    while entries.count > maxCount || byteCount > maxBytes, let oldest = entries.first {
      _ = removeEntry(fingerprint: oldest.element.fingerprint)
    }
    assert(entries.count == sequenceNumberByFingerprint.count, "each entry can be found by its fingerprint")
  }

  /// Removes and returns the entry for a redelivered task.
  ///
  /// One run thus settles one delivery.
  mutating func removeEntry(for delivery: Delivery, from queue: String) -> Entry? {
    guard !entries.isEmpty, delivery.history.wasDeliveredBefore else { return nil }
    return removeEntry(fingerprint: delivery.fingerprint(in: queue))
  }

  private mutating func removeEntry(fingerprint: Int) -> Entry? {
    guard let sequenceNumber = sequenceNumberByFingerprint.removeValue(forKey: fingerprint),
      let entry = entries.remove(sequenceNumber)?.entry
    else { return nil }
    byteCount -= entry.byteCount
    assert(byteCount >= 0, "no entry is removed twice")
    return entry
  }
}

/// A finished attempt and the plan that settles it, without the task's message.
struct RetainedResult {
  let plan: Plan
  private let taskNumber: Int
  private let attempt: Int
  private let wasStarted: Bool
  private let outputFile: FilePath?
  private let runResult: RunResult
  private let decision: Decision
  private let duration: Duration
  private let reason: String?
  private let stderr: StderrExcerpt
  private let output: [UInt8]
  private let batchOutput: BatchOutput?
  private let wasProbe: Bool

  init(_ result: AttemptResult, plan: Plan) {
    self.plan = plan
    taskNumber = result.task.number
    attempt = result.task.attempt
    wasStarted = result.task.hasStarted
    outputFile = result.task.outputFile
    runResult = result.runResult
    decision = result.decision
    duration = result.duration
    reason = result.reportedReason
    stderr = result.stderr
    output = result.output
    batchOutput = result.batchOutput
    wasProbe = result.isProbe
  }

  /// The memory that this result takes, in which the tasks of a batch have equal shares of their one output.
  fileprivate var byteCount: Int {
    output.count / (batchOutput?.taskCount ?? 1) + stderr.byteCount + (reason?.utf8.count ?? 0)
  }

  /// Gives the task of a redelivery this result, as if the attempt had run for that task.
  func restore(to task: HeldTask) {
    assert(task.result == nil, "a redelivery has no result of its own")
    task.beginAttempt(number: taskNumber, attempt: attempt, at: task.deliveryTime)
    task.hasStarted = wasStarted
    task.outputFile = outputFile
    let result = AttemptResult(
      of: task, runResult: runResult, duration: duration, stderr: stderr, output: output,
      batchOutput: batchOutput)
    result.reportedReason = reason
    result.decide(decision, isProbe: wasProbe)
    task.result = result
  }
}
