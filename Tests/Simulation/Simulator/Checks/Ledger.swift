/// The record of all tasks of a story and of their runs, with which `Checks` compares what the programs did.
final class Ledger {
  /// Only this many bytes of a body are searched for the id and the behaviour of its task.
  private static let maxParsedBytes = 200

  let world: World
  /// The tasks by their ids.
  private(set) var tasks: [Int: TaskRecord] = [:]
  /// Whether a worker has `--on-failure requeue`, and so republishes a failed task to its queue at once.
  var requeuesFailures = false

  init(_ world: World) { self.world = world }

  /// The tasks in the order of their ids.
  var inOrder: [TaskRecord] { tasks.values.sorted { $0.id < $1.id } }

  /// Returns the runs of all tasks in one worker.
  func runs(of program: Program) -> [TaskRun] { inOrder.flatMap(\.runs).filter { $0.program === program } }

  /// Returns the task whose id is at the start of `body`, and adds the task to the ledger if it is new.
  ///
  /// A body that does not start with a number, such as a reply, is not a task.
  func registerTask(withBody body: [UInt8]) -> TaskRecord? {
    let text = String(decoding: body.prefix(Self.maxParsedBytes), as: UTF8.self)
    guard let id = Int(text.prefix(while: \.isNumber)) else { return nil }
    if let task = tasks[id] { return task }
    let words = text.drop(while: \.isNumber).prefix { $0 != "\"" && $0 != "\n" }
    let task = TaskRecord(id: id, behaviour: TaskBehaviour(words) ?? TaskBehaviour(), ledger: self)
    tasks[id] = task
    return task
  }

  func beginRun(of task: TaskRecord, in program: Program) -> TaskRun {
    let run = TaskRun(in: program, at: world.now, isSuspect: task.hasRecordedStart)
    task.runs.append(run)
    return run
  }

  /// Records the result of a run, unless the run already has a result.
  func endRun(_ run: TaskRun, as result: RunResult, wasSignalled: Bool = false) {
    guard run.result == nil else { return }
    run.result = result
    run.wasSignalled = wasSignalled
    run.endTime = world.now
  }
}

/// How a run has ended; the names of the cases appear in the trace and in an `Outcome`.
enum RunResult { case succeeded, failed, parked, crashed, interrupted }

/// One run of a task in a command.
final class TaskRun {
  /// The worker that started the command.
  let program: Program
  let startTime: Time
  /// Whether the task's latest copy had a recorded start when the run began.
  let isSuspect: Bool
  /// The result, or nil while the task is running.
  fileprivate(set) var result: RunResult?
  fileprivate(set) var endTime = Time.never
  /// Whether the worker had sent the command a signal to stop, after which the worker may disregard a success.
  fileprivate(set) var wasSignalled = false
  /// Whether an ack has been attributed to this run.
  var isAcked: Bool = false

  init(in program: Program, at time: Time, isSuspect: Bool) {
    self.program = program
    startTime = time
    self.isSuspect = isSuspect
  }

  /// Whether the run succeeded, and its worker must count that success.
  var isCertainSuccess: Bool { result == .succeeded && !wasSignalled }
  /// Whether the run failed in a way that is retried by default.
  var isRetryableFailure: Bool { result == .failed || result == .crashed }
}

/// The history of one task, over all its copies and runs.
final class TaskRecord {
  /// Faults that are at most this far apart count as one fault.
  private static let sameFaultWindow = Time.seconds(0.000_5)
  /// The difference between the id of a task and the id of the task that `--then` makes of its output.
  private static let successorOffset = 100_000

  let id: Int
  private unowned let ledger: Ledger
  let behaviour: TaskBehaviour
  fileprivate(set) var runs: [TaskRun] = []
  /// The number of messages of this task in all queues, ready or unacked.
  private(set) var copyCount = 0
  /// Whether the task has ever been in a queue.
  private(set) var wasAccepted = false
  /// How often the task has arrived in a failed queue.
  private(set) var parkCount = 0
  /// When the task last arrived in a failed queue; nil if it never did.
  private(set) var lastParkTime: Time?
  /// When the task first arrived in a queue.
  private(set) var acceptTime = Time.never
  /// When a worker last published a copy of the task for its next attempt.
  private(set) var lastRetryTime: Time = .zero
  /// When a copy of the task last left its queue.
  private(set) var lastRemovalTime: Time = .zero
  /// When `move` or `retry` last published the task, or another client returned it; nil if none did.
  var returnTime: Time?
  /// Whether a worker has suspected the task of a crash, and has recorded a start in a copy.
  private(set) var hasRecordedStart: Bool = false
  /// Whether a caller waits for a reply, in which case the task is not retried for longer than the caller waits.
  var isCall = false
  /// Whether the caller has published the task again, after a lost connection.
  var isRepeatedCall = false
  /// When the last copy of the task left the broker.
  private(set) var goneTime = Time.never
  /// How often the story's other client has published the task.
  var storyPublishCount: Int = 0
  /// The copies that the broker has confirmed, and to which no ack has been attributed.
  var confirmedCopies: [(publisher: Program, arrivalTime: Time)] = []
  /// How often publishers with `--once-per` have published the task.
  var oncePerPublishCount = 0
  /// Why the task may be gone without a successful run.
  private(set) var lossReason: Disposition?
  /// The worker with `--no-ack` that acked the task when it started it, so that no other worker gets the task.
  var noAckWorker: Program?
  /// The last program whose publish of this task the broker has refused as too large.
  var refusedPublisher: Program?
  /// Whether a classic queue has applied the ack, nack or reject of an older delivery to a delivery of this task.
  var wasSettledByMistake = false
  /// The number of additional successful runs that faults explain.
  private(set) var allowedReruns = 0
  /// For each program, when a fault last counted, and how often that fault has hit a copy of the task.
  private var lastFaults: [ObjectIdentifier?: (time: Time, hitCount: Int)] = [:]

  init(id: Int, behaviour: TaskBehaviour, ledger: Ledger) {
    self.id = id
    self.behaviour = behaviour
    self.ledger = ledger
  }

  /// The body of the task that `--then` makes of this task's output, which has the same behaviour.
  var successorBody: String { "\(id + Self.successorOffset) \(behaviour.description)" }
  /// The task that `--then` has made of this task's output.
  var successor: TaskRecord? { ledger.tasks[id + Self.successorOffset] }
  /// The task whose output this task is.
  var predecessor: TaskRecord? { ledger.tasks[id - Self.successorOffset] }
  /// When a program other than a worker last put this task, or its predecessor, into a queue.
  var submitTime: Time { max(predecessor?.submitTime ?? acceptTime, returnTime ?? .zero) }
  /// The number of successful runs that a worker may count.
  var successCount: Int { runs.count { $0.result == .succeeded } }
  /// The number of successful runs that a worker must count.
  var certainSuccessCount: Int { runs.count { $0.isCertainSuccess } }

  func recordArrival(in queue: String) {
    copyCount += 1
    wasAccepted = true
    acceptTime = min(acceptTime, ledger.world.now)
    if queue.hasSuffix(".failed") {
      parkCount += 1
      lastParkTime = ledger.world.now
    }
    if queue.contains(".retry.") { lastRetryTime = ledger.world.now }
  }

  /// Records that a worker has published a copy of the task.
  func recordCopy(_ message: QueuedMessage, by worker: Program) {
    let hasRunEnded = runs.last { $0.program === worker }?.result != nil
    if worker.has("requeue"), hasRunEnded { lastRetryTime = ledger.world.now }
    let starts = message.properties.headers["x-workq-starts"].flatMap { Int($0) } ?? 0
    hasRecordedStart = starts > 0
  }

  /// Records that a copy has left its queue, and reports a violation if the task is lost with that copy.
  func recordRemoval(_ disposition: Disposition) {
    copyCount -= 1
    goneTime = copyCount == 0 ? ledger.world.now : .never
    lastRemovalTime = ledger.world.now
    if disposition == .deleted || disposition == .dropped || disposition == .expired {
      lossReason = disposition
    }
    let isExplained = lossReason != nil || disposition == .moved || noAckWorker != nil
    guard copyCount == 0, successCount == 0, !isExplained else { return }
    ledger.world.reportViolation("task \(id) is lost: \(disposition.rawValue), and not done")
    lossReason = disposition
  }

  /// Allows one more run, because a copy has arrived after its publisher may have fallen back to the original.
  func recordLateArrival() { allowedReruns += 1 }

  /// Allows one more run, because the task's connection, channel or consumer has ended, or a confirm was lost.
  ///
  /// In each program, a fault counts once for each equal task, however many copies it hits. The exception is `--on-failure
  /// requeue`, with which a task that fails at once has several copies while the broker confirms slowly, and each copy may run.
  func allowRerun(forFaultAt time: Time, in program: Program?) {
    let key = program.map(ObjectIdentifier.init)
    let earlierHitCount = lastFaults[key].map { time - $0.time > Self.sameFaultWindow ? 0 : $0.hitCount } ?? 0
    guard earlierHitCount < max(1, storyPublishCount) else { return }
    allowedReruns += ledger.requeuesFailures ? max(1, copyCount) : 1
    lastFaults[key] = (time, earlierHitCount + 1)
  }
}
