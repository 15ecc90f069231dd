internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The tasks of a publish, from the input to their results.
///
/// 1. Records become tasks by the template and their JSON; a malformed one fails, and the others are published.
/// 2. It counts results, and prints for each task what the options request: its id, a line, JSON.
/// 3. Failed records are written to the file of `--failed-to`, ready to be published again.
/// 4. After a signal to stop nothing more is read or published.
struct PublishInput: ~Copyable, SpoolableSource {
  /// Maximum number of tasks that wait for the spool, and the size in bytes from which on no other one waits.
  private static let (maxTasksToSpool, maxBytesToSpool) = (1000, 8 << 20)

  let report: PublishReport
  private var reader: TaskReader
  private var failedRecordsFile: FailedRecordsFile?
  /// Number of tasks that were given to the publisher, and have no result.
  private var unsettledCount = 0
  /// To be spooled, and the size of their bodies.
  private var tasksToSpool: [PublishTask] = []
  private var bytesToSpool = 0
  /// Why one of them needs it until somebody has corrected its queue.
  var persistentSpoolReason: AMQPError?
  /// When failures are reported although the input goes on.
  private var failureWarningTime = Instant.after(.seconds(1))
  var replaySchedule: ReplaySchedule = ReplaySchedule()
  /// Whether nothing more can be read: the input has ended, or the command was asked to stop.
  private(set) var hasStoppedReading = false
  private var hasReadAll = false
  private(set) var tally = PublishTally()
  /// When a lost connection may be followed by another one at once.
  private var earliestReconnectTime = Instant.now
  var progress: PublishProgress?
  /// What waits for the ends of the tasks.
  var waiter: TaskWaiter?

  init(
    reader: consuming TaskReader, report: PublishReport, failedRecordsFile: consuming FailedRecordsFile?,
    progress: PublishProgress?
  ) {
    (self.report, self.progress) = (report, progress)
    self.reader = reader
    self.failedRecordsFile = failedRecordsFile
  }

  /// Whether tasks that the broker cannot accept now go to the spool.
  private var usesSpool: Bool { report.settings.publish.spool.isEnabled }

  /// Why stdout cannot be written; nothing more is published then.
  var stdoutErrorNumber: Int32? { report.console.stdoutErrorNumber }
  var hasOutputFailed: Bool { stdoutErrorNumber != nil }

  /// Whether another task may wait for the spool.
  private var canBufferForSpool: Bool {
    tasksToSpool.count < Self.maxTasksToSpool && bytesToSpool < Self.maxBytesToSpool
  }

  private mutating func bufferForSpool(_ task: PublishTask) {
    tasksToSpool.append(task)
    bytesToSpool += task.envelope.message.body.count
  }

  /// The next task to publish; `end` also when tasks are for the spool, and no other is there now.
  mutating func next() -> SourceItem {
    while Signals.stopSignal == nil, stdoutErrorNumber == nil, canBufferForSpool, !isSpoolFlushDue {
      switch readNextTask() {
      case .task(let task) where replaySchedule.blockedDestinations.contains(task.envelope.destinationKey):
        bufferForSpool(task)
      case .task(let task):
        unsettledCount += 1
        return .task(task)
      case .wouldBlock where !tasksToSpool.isEmpty && unsettledCount == 0: return .end
      case let item: return item
      }
    }
    return .end
  }

  /// Whether the publisher is needed for the spool; a queue that is tried for long would keep it from the input.
  private var isSpoolFlushDue: Bool {
    replaySchedule.nextReplay.hasPassed
      && (unsettledCount == 0 || report.settings.publish.retryTimeout == .zero)
  }

  mutating func expireOverdueCalls(_ obstacle: () -> AMQPError) -> Instant {
    if tally.failedCount > 0, failureWarningTime.hasPassed {
      failureWarningTime = .never
      // Nobody may wait for the end of this input.
      if report.settings.publish.input.isBatch, !hasStoppedReading {
        report.console.warning("not published so far: \(tally.failureSummary)")
      }
    }
    let nextReplay = replaySchedule.nextReplay
    return min(
      nextReplay.hasPassed ? .never : nextReplay, tally.failedCount > 0 ? failureWarningTime : .never)
  }

  /// The next task; after a signal to stop, only from what was read already.
  private mutating func readNextTask() -> SourceItem {
    while true {
      let isStopped =
        Signals.stopSignal != nil || usesSpool && stdoutErrorNumber != nil && tally.abortError == nil
      switch reader.nextRecord(bufferedOnly: isStopped) {
      case .end:
        hasStoppedReading = true
        hasReadAll = hasReadAll || !isStopped
        return .end
      case .wouldBlock(let descriptor): return .wouldBlock(descriptor: descriptor)
      case .unreadable(let input, let error): tally.recordReadFailure(of: input, error: error)
      case .record(let record):
        failedRecordsFile?.truncateOnce()
        do throws(JSONRecord.ParseError) {
          return .task(try reader.makeTask(from: record))
        } catch {
          recordFailure(
            recordNumber: reader.recordNumber, envelope: nil, record: record,
            error: .broker(
              AMQPError(.invalidMessage, operation: AMQPError.publishOperation, detail: error.reason))
          )
        }
      }
    }
  }

  mutating func handleResult(of task: PublishTask, error: AMQPError?) {
    if let error {
      handleAbandonedTask(task, error: error)
      if tasksToSpool.last === task { replaySchedule.block(task.envelope.destinationKey, at: .now) }
    } else {
      unsettledCount -= 1
      tally.publishedCount += 1
      waiter?.add(task)
      report.reportPublished(task)
    }
    progress?.update(published: tally.publishedCount, bytesRead: reader.bytesRead)
  }

  mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError) {
    unsettledCount -= 1
    guard usesSpool, error.kind.isRecoverable else { return recordFailure(of: task, error: .broker(error)) }
    bufferForSpool(task)
    if !error.isTransient { persistentSpoolReason = error }
  }

  /// The task could be neither published nor spooled.
  mutating func recordFailure(of task: PublishTask, error: PublishError) {
    recordFailure(recordNumber: task.number, envelope: task.envelope, record: task.inputRecord, error: error)
  }

  private mutating func recordFailure(
    recordNumber number: Int, envelope task: Envelope?, record: [UInt8], error: PublishError
  ) {
    report.reportFailed(recordNumber: number, envelope: task, reason: error.detail)
    tally.recordFailure(recordNumber: number, error: error)
    failedRecordsFile?.write(record)
  }

  /// Records that an error of the broker has ended the run before the end of the input.
  mutating func abort(with error: AMQPError) {
    abort(with: .broker(error))
  }

  /// The run ended before the input: with `--failed-to`, the rest of the input has failed, too.
  mutating func abort(with error: PublishError) {
    tally.abortError = error
    defer { if !hasReadAll { tally.firstUnreadRecordNumber = reader.recordNumber + 1 } }
    guard failedRecordsFile != nil else { return }
    // A command whose input goes on would seem to publish.
    var noticeAt = Instant.after(.seconds(1))
    while true {
      if noticeAt.hasPassed, let path = failedRecordsFile?.path {
        noticeAt = .never
        report.console.warning("\(error.sentence); writing the rest of the input to '\(path)'")
      }
      switch readNextTask() {
      case .task(let task): recordFailure(of: task, error: error)
      case .wouldBlock(let descriptor): RecordReader.wait(for: descriptor, until: noticeAt)
      case .end: return
      }
    }
  }

  /// Whether to connect again at once: after a lost connection, once in a second.
  func mayReconnectAtOnce(after error: AMQPError) -> Bool {
    error.kind == .connectionLost && Signals.stopSignal == nil && earliestReconnectTime.hasPassed
  }

  mutating func recordReconnect() {
    earliestReconnectTime = .after(.seconds(1))
  }

  /// Restarts the progress line, so that its rate does not include the time of the replay.
  mutating func didFinishFirstReplay() {
    progress = progress.map { PublishProgress(totalBytes: $0.totalBytes) }
  }

  /// The tasks for the spool: those that could not be published, and those that arrive until the deadline, if there is one.
  mutating func takeTasksToSpool(readingUntil deadline: Instant?) -> [PublishTask] {
    defer { (tasksToSpool, bytesToSpool) = ([], 0) }
    // Those that were in flight come back one by one.
    tasksToSpool.sort { $0.number < $1.number }
    while let deadline, canBufferForSpool {
      switch readNextTask() {
      case .task(let task): bufferForSpool(task)
      case .wouldBlock where !tasksToSpool.isEmpty || deadline.hasPassed, .end: return tasksToSpool
      case .wouldBlock(let descriptor): RecordReader.wait(for: descriptor, until: deadline)
      }
    }
    return tasksToSpool
  }

  /// These tasks are in the spool, and count as accepted.
  mutating func recordSpooled(_ tasks: [PublishTask]) {
    for task in tasks {
      tally.spooledCount += 1
      report.reportSpooled(task)
    }
  }

  mutating func didFailToSpool(_ tasks: [PublishTask], because error: SpoolingError) {
    let reason = PublishError.spool(message: Failure(error).message)
    for task in tasks { recordFailure(of: task, error: reason) }
  }

  /// Completes the file of failed records.
  mutating func finish() throws(Failure) {
    ProgressLine.remove()
    try failedRecordsFile.take()?.close()
  }
}
