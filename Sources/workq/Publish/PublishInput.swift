internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Supplies the tasks of `workq publish` to the publisher, and receives the result of each task.
///
/// 1. A malformed record fails on its own, and the other records are still published.
/// 2. Each result is counted, and printed if the options ask for that: as a message id, a line of text, or JSON.
/// 3. Failed records are written to the file of `--failed-to`, from which they can be published again.
/// 4. With a spool, the tasks that the broker cannot accept now are buffered until `SpooledPublish` takes them.
/// 5. After a stop signal, nothing more is read or published.
struct PublishInput: ~Copyable, SpoolableSource {
  /// No more records are read while this number of tasks is buffered for the spool.
  private static let maxTasksToSpool: Int = 1000
  /// No more records are read while the bodies that are buffered for the spool have this number of bytes.
  private static let maxBytesToSpool: Int = 8 << 20
  /// How long the input may go on before a warning says that records have failed.
  private static let warningDelay: Duration = .seconds(1)
  /// The shortest time between two reconnects that are made without a back-off.
  private static let minReconnectInterval: Duration = .seconds(1)

  let report: PublishReport
  private var reader: TaskReader
  private var failedRecordsFile: FailedRecordsFile?
  /// The number of tasks that were given to the publisher and have no result yet.
  private var unsettledCount: Int = 0
  private var tasksToSpool: [PublishTask] = []
  /// The total size of the bodies in `tasksToSpool`.
  private var bytesToSpool: Int = 0
  /// An unreported error that has sent a task to the spool, and that lasts until somebody corrects its cause.
  var persistentSpoolReason: AMQPError?
  /// The time from which failed records are reported although the input goes on, or nil once that has been handled.
  private var failureWarningTime: Instant? = .after(PublishInput.warningDelay)
  var replaySchedule: ReplaySchedule = ReplaySchedule()
  /// Whether nothing more can be read, because the input has ended or the command was asked to stop.
  private(set) var hasStoppedReading: Bool = false
  /// Whether the input was read to its end.
  private var hasReadAll: Bool = false
  private(set) var tally: PublishTally = PublishTally()
  /// The time from which a lost connection may again be replaced without a back-off.
  private var earliestReconnectTime: Instant = .now
  var progress: PublishProgress?
  /// The waiter of `--wait`, to which each published task is added.
  var waiter: TaskWaiter?

  init(
    reader: consuming TaskReader, report: PublishReport, failedRecordsFile: consuming FailedRecordsFile?,
    progress: PublishProgress?
  ) {
    self.report = report
    self.progress = progress
    self.reader = reader
    self.failedRecordsFile = failedRecordsFile
  }

  /// Whether tasks that the broker cannot accept now go to the spool.
  private var usesSpool: Bool { report.settings.publish.spool.isEnabled }

  /// The errno of the first failed write to stdout, after which nothing more is published.
  var stdoutErrorNumber: Int32? { report.console.stdoutErrorNumber }
  var hasOutputFailed: Bool { stdoutErrorNumber != nil }

  /// Whether the buffer for the spool has room for another task.
  private var canBufferForSpool: Bool {
    tasksToSpool.count < Self.maxTasksToSpool && bytesToSpool < Self.maxBytesToSpool
  }

  private mutating func bufferForSpool(_ task: PublishTask) {
    tasksToSpool.append(task)
    bytesToSpool += task.envelope.message.body.count
  }

  /// Returns the next task to publish, and buffers the tasks of blocked destinations for the spool on the way.
  ///
  /// The result `.end` makes the publisher return, and does not always mean that the input has ended. It is also the
  /// result after a stop signal or a failure of stdout, when a replay is due, and when the buffered tasks should be
  /// spooled now, because the buffer is full or there is nothing else to do.
  mutating func next() -> SourceItem {
    while Signals.stopSignal == nil, stdoutErrorNumber == nil, canBufferForSpool, !isReplayDue {
      switch readNextTask() {
      case .task(let task) where replaySchedule.blockedDestinations.contains(task.envelope.destinationKey):
        bufferForSpool(task)
      case .task(let task):
        unsettledCount += 1
        return .task(task)
      case .wouldBlock where !tasksToSpool.isEmpty && unsettledCount == 0:
        return .end
      case let item:
        return item
      }
    }
    return .end
  }

  /// Whether the publisher should return, so that it is free to replay the spool.
  ///
  /// With `--retry-for`, the replay is postponed while tasks are unsettled. The publisher returns only when they have
  /// results, so a task that is retried for a long time would keep the input from being read.
  private var isReplayDue: Bool {
    replaySchedule.nextReplay.hasPassed
      && (unsettledCount == 0 || report.settings.publish.retryTimeout == .zero)
  }

  /// Warns once about failed records while the input goes on, and returns when the publisher must next wake up.
  ///
  /// A publish has no calls to expire. It implements this method because the publisher calls it in each turn.
  mutating func expireOverdueCalls(_ unconfirmedError: () -> AMQPError) -> Instant {
    if tally.failedCount > 0, failureWarningTime?.hasPassed == true {
      failureWarningTime = nil
      // The input may be a pipe that stays open, and then nobody would see the summary that is printed at its end.
      if report.settings.publish.input.isBatch, !hasStoppedReading {
        report.console.warning("not published so far: \(tally.failureSummary)")
      }
    }
    let nextReplay = replaySchedule.nextReplay
    let replayDeadline = nextReplay.hasPassed ? .never : nextReplay
    guard tally.failedCount > 0, let failureWarningTime else { return replayDeadline }
    return min(replayDeadline, failureWarningTime)
  }

  /// Returns the next valid task, and records malformed records and unreadable inputs on the way.
  ///
  /// Once the command is stopping, only records that are in memory already are returned.
  private mutating func readNextTask() -> SourceItem {
    while true {
      let isStopping =
        Signals.stopSignal != nil || (usesSpool && stdoutErrorNumber != nil && tally.abortError == nil)
      switch reader.source.next(bufferedOnly: isStopping) {
      case .end:
        hasStoppedReading = true
        if !isStopping { hasReadAll = true }
        return .end
      case .wouldBlock(let descriptor):
        return .wouldBlock(descriptor: descriptor)
      case .unreadable(let input, let error):
        tally.recordReadFailure(of: input, error: error)
        if error.kind == .tooLarge {
          tally.recordOversizedRecord(in: input, settings: report.settings.publish.input)
        }
      case .record(let record):
        failedRecordsFile?.truncateOnce()
        do throws(JSONRecord.ParseError) {
          return .task(try reader.makeTask(from: record))
        } catch {
          recordFailure(
            recordNumber: reader.source.recordNumber, envelope: nil, record: record.text,
            error: .invalidRecord(reason: error.reason))
        }
      }
    }
  }

  mutating func handleResult(of task: PublishTask, error: AMQPError?) {
    if let error {
      handleAbandonedTask(task, error: error)
      // If the task goes to the spool, later tasks for its destination must not overtake it.
      if tasksToSpool.last === task { replaySchedule.block(task.envelope.destinationKey, at: .now) }
    } else {
      unsettledCount -= 1
      tally.publishedCount += 1
      report.reportPublished(task)
      waiter?.add(task)
    }
    progress?.update(published: tally.publishedCount, bytesRead: reader.source.bytesRead)
  }

  /// Buffers an unpublished task for the spool if a later attempt can succeed, and otherwise records it as failed.
  mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError) {
    unsettledCount -= 1
    guard usesSpool, error.kind.isRecoverable else {
      recordFailure(of: task, error: .broker(error))
      return
    }
    bufferForSpool(task)
    if !error.isTransient { persistentSpoolReason = error }
  }

  /// Records that a task could be neither published nor spooled.
  mutating func recordFailure(of task: PublishTask, error: PublishError) {
    recordFailure(recordNumber: task.number, envelope: task.envelope, record: task.inputRecord, error: error)
  }

  private mutating func recordFailure(
    recordNumber: Int, envelope: Envelope?, record: [UInt8], error: PublishError
  ) {
    report.reportFailed(recordNumber: recordNumber, envelope: envelope, reason: error.detail)
    tally.recordFailure(recordNumber: recordNumber, error: error)
    failedRecordsFile?.write(record, below: reader.source.headerText)
  }

  /// Records that an error of the broker has ended the run before the end of the input.
  mutating func abort(with error: AMQPError) {
    abort(with: .broker(error))
  }

  /// Records that an error has ended the run before the end of the input.
  ///
  /// With `--failed-to`, this method also reads the rest of the input, however long that takes, and writes it to that
  /// file.
  mutating func abort(with error: PublishError) {
    tally.abortError = error
    defer { if !hasReadAll { tally.firstUnreadRecordNumber = reader.source.recordNumber + 1 } }
    guard failedRecordsFile != nil else { return }
    // Without a warning, a command whose input stays open would seem to be still publishing.
    var warningTime: Instant? = .after(Self.warningDelay)
    while true {
      if warningTime?.hasPassed == true, let path = failedRecordsFile?.path {
        warningTime = nil
        report.console.warning("\(error.sentence); writing the rest of the input to '\(path)'")
      }
      switch readNextTask() {
      case .task(let task): recordFailure(of: task, error: error)
      case .wouldBlock(let descriptor): RecordReader.wait(for: descriptor, until: warningTime ?? .never)
      case .end: return
      }
    }
  }

  /// Returns whether to reconnect without a back-off, which is allowed once a second after a lost connection.
  func mayReconnectAtOnce(after error: AMQPError) -> Bool {
    error.kind == .connectionLost && Signals.stopSignal == nil && earliestReconnectTime.hasPassed
  }

  mutating func recordReconnect() {
    earliestReconnectTime = .after(Self.minReconnectInterval)
  }

  /// Restarts the progress line, so that its rate does not include the time of the replay.
  mutating func didFinishFirstReplay() {
    progress = progress.map { PublishProgress(totalBytes: $0.totalBytes) }
  }

  /// Removes and returns the tasks that are buffered for the spool, in the order of the input.
  ///
  /// - Parameter deadline: If this is not nil, the tasks that can be read without blocking are added. As long as there
  ///   is no task to return, the method waits for input until the deadline.
  /// - Returns: The tasks for one segment of the spool, which may be none.
  mutating func takeTasksToSpool(readingUntil deadline: Instant?) -> [PublishTask] {
    defer {
      tasksToSpool = []
      bytesToSpool = 0
    }
    // Tasks that were in flight were buffered in the order in which they failed.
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

  /// Counts and reports tasks that are now stored in the spool.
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

  /// Removes the progress line, and closes the file of `--failed-to`.
  mutating func finish() throws(Failure) {
    ProgressLine.remove()
    try failedRecordsFile.take()?.close()
  }
}
