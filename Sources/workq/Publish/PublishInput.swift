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
  private static let (largestRest, mostBytes) = (1000, 8 << 20)

  let report: PublishReport
  private var reader: TaskReader
  private var failures: FailedRecords?
  /// Number of tasks that were given to the publisher, and have no result.
  private var open = 0
  /// To be spooled, and the size of their bodies.
  private var toSpool: [PublishTask] = []
  private var bytesToSpool = 0
  /// Why one of them needs it until somebody has corrected its queue.
  var obstacle: AMQPError?
  /// When failures are reported although the input goes on.
  private var noticeAt = Instant.after(.seconds(1))
  var refusals: ReplaySchedule = ReplaySchedule()
  /// Whether nothing more can be read: the input has ended, or the command was asked to stop.
  private(set) var isAtEnd = false
  private var hasReadAll = false
  private(set) var tally = PublishTally()
  /// When a lost connection may be followed by another one at once.
  private var nextConnection = Instant.now
  var progress: PublishProgress?
  /// What waits for the ends of the tasks.
  var waiter: TaskWaiter?

  init(
    _ reader: consuming TaskReader, _ report: PublishReport, failures: consuming FailedRecords?,
    progress: PublishProgress?
  ) {
    (self.report, self.progress) = (report, progress)
    self.reader = reader
    self.failures = failures
  }

  /// Whether tasks that the broker cannot accept now go to the spool.
  private var isSpooled: Bool { report.settings.publish.spool.isUsed }

  /// Why stdout cannot be written; nothing more is published then.
  var outputError: Int32? { report.console.outputError }
  var hasOutputFailed: Bool { outputError != nil }

  /// Whether another task may wait for the spool.
  private var hasRoom: Bool { toSpool.count < Self.largestRest && bytesToSpool < Self.mostBytes }

  private mutating func keep(_ task: PublishTask) {
    toSpool.append(task)
    bytesToSpool += task.envelope.message.body.count
  }

  /// The next task to publish; `end` also when tasks are for the spool, and no other is there now.
  mutating func next() -> SourceItem {
    while Signals.stopSignal == nil, outputError == nil, hasRoom, !isFlushDue {
      switch nextRead() {
      case .task(let task) where refusals.blockedDestinations.contains(task.envelope.destination): keep(task)
      case .task(let task):
        open += 1
        return .task(task)
      case .wait where !toSpool.isEmpty && open == 0: return .end
      case let item: return item
      }
    }
    return .end
  }

  /// Whether the publisher is needed for the spool; a queue that is tried for long would keep it from the input.
  private var isFlushDue: Bool {
    refusals.nextReplay.hasPassed && (open == 0 || report.settings.publish.retryFor == .zero)
  }

  mutating func checkDeadlines(_ obstacle: () -> AMQPError) -> Instant {
    if tally.failed > 0, noticeAt.hasPassed {
      noticeAt = .never
      // Nobody may wait for the end of this input.
      if report.settings.publish.input.isBatch, !isAtEnd {
        report.console.warning("not published so far: \(tally.failures)")
      }
    }
    let nextReplay = refusals.nextReplay
    return min(nextReplay.hasPassed ? .never : nextReplay, tally.failed > 0 ? noticeAt : .never)
  }

  /// The next task; after a signal to stop, only from what was read already.
  private mutating func nextRead() -> SourceItem {
    while true {
      let isStopped = Signals.stopSignal != nil || isSpooled && outputError != nil && tally.end == nil
      switch reader.next(isStopped: isStopped) {
      case .end:
        isAtEnd = true
        hasReadAll = hasReadAll || !isStopped
        return .end
      case .wait(let descriptor): return .wait(descriptor: descriptor)
      case .unreadable(let input, let error): tally.unreadable(input, error)
      case .record(let record):
        failures?.begin()
        do throws(JSONRecord.Invalid) {
          return .task(try reader.task(record))
        } catch {
          failed(
            reader.number, nil, record, .broker(AMQPError(.invalid, AMQPError.publishOperation, error.reason))
          )
        }
      }
    }
  }

  mutating func settled(_ task: PublishTask, _ error: AMQPError?) {
    if let error {
      abandoned(task, by: error)
      if toSpool.last === task { refusals.block(task.envelope.destination, at: .now) }
    } else {
      open -= 1
      tally.published += 1
      waiter?.expect(task)
      report.published(task)
    }
    progress?.update(published: tally.published, bytesRead: reader.bytesRead)
  }

  mutating func abandoned(_ task: PublishTask, by error: AMQPError) {
    open -= 1
    guard isSpooled, error.kind.isRecoverable else { return failed(task, .broker(error)) }
    keep(task)
    if !error.isTransient { obstacle = error }
  }

  /// The task could be neither published nor spooled.
  mutating func failed(_ task: PublishTask, _ error: PublishError) {
    failed(task.number, task.envelope, task.record, error)
  }

  private mutating func failed(_ number: Int, _ task: Envelope?, _ record: [UInt8], _ error: PublishError) {
    report.failed(number, task, error.detail)
    tally.failed(number, error)
    failures?.write(record)
  }

  /// Records that an error of the broker has ended the run before the end of the input.
  mutating func ended(by error: AMQPError) {
    ended(by: .broker(error))
  }

  /// The run ended before the input: with `--failed-to`, the rest of the input has failed, too.
  mutating func ended(by error: PublishError) {
    tally.end = error
    defer { if !hasReadAll { tally.firstUnread = reader.number + 1 } }
    guard failures != nil else { return }
    // A command whose input goes on would seem to publish.
    var noticeAt = Instant.after(.seconds(1))
    while true {
      if noticeAt.hasPassed, let path = failures?.path {
        noticeAt = .never
        report.console.warning("\(error.sentence); writing the rest of the input to '\(path)'")
      }
      switch nextRead() {
      case .task(let task): failed(task, error)
      case .wait(let descriptor): RecordReader.wait(for: descriptor, until: noticeAt)
      case .end: return
      }
    }
  }

  /// Whether to connect again at once: after a lost connection, once in a second.
  func mayConnectAgain(after error: AMQPError) -> Bool {
    error.kind == .lost && Signals.stopSignal == nil && nextConnection.hasPassed
  }

  mutating func recordReconnect() {
    nextConnection = .after(.seconds(1))
  }

  /// Restarts the progress line, so that its rate does not include the time of the replay.
  mutating func didFinishFirstReplay() {
    progress = progress.map { PublishProgress(totalBytes: $0.totalBytes) }
  }

  /// The tasks for the spool: those that could not be published, and those that arrive until the deadline, if there is one.
  mutating func rest(until deadline: Instant?) -> [PublishTask] {
    defer { (toSpool, bytesToSpool) = ([], 0) }
    // Those that were in flight come back one by one.
    toSpool.sort { $0.number < $1.number }
    while let deadline, hasRoom {
      switch nextRead() {
      case .task(let task): keep(task)
      case .wait where !toSpool.isEmpty || deadline.hasPassed, .end: return toSpool
      case .wait(let descriptor): RecordReader.wait(for: descriptor, until: deadline)
      }
    }
    return toSpool
  }

  /// These tasks are in the spool, and count as accepted.
  mutating func spooled(_ tasks: [PublishTask]) {
    for task in tasks {
      tally.spooled += 1
      report.spooled(task)
    }
  }

  mutating func didFailToSpool(_ tasks: [PublishTask], because error: SpoolingError) {
    let reason = PublishError.spool(message: Failure(error).message)
    for task in tasks { failed(task, reason) }
  }

  /// Completes the file of failed records.
  mutating func finish() throws(Failure) {
    BottomLine.end()
    try failures.take()?.close()
  }
}
