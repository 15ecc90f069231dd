import Glibc

/// What the commands of a task do, as its body says: `17 0.1-2 fails=10%`.
struct TaskBehaviour: Equatable {
  /// How long a run takes.
  var time: ClosedRange<Time> = .seconds(0.1)...(.seconds(0.1))
  /// The first runs that fail; the share of runs that fail, that park the task, and that die of a signal.
  var initialFailureCount = 0
  var (failureProbability, parkProbability, crashProbability) = (0.0, 0.0, 0.0)
  /// The share of runs that ignore SIGTERM.
  var ignoreTermProbability = 0.0
  /// For how long a failed run asks to be left alone, in seconds.
  var retryInSeconds = 0
  /// Whether each run kills its worker.
  var killsWorker = false

  private static var shares: [(String, WritableKeyPath<TaskBehaviour, Double>)] {
    [
      ("fails", \.failureProbability), ("parks", \.parkProbability), ("crashes", \.crashProbability),
      ("stubborn", \.ignoreTermProbability),
    ]
  }

  init() {}

  /// nil if there is a word that it does not know.
  init?(_ text: some StringProtocol) {
    for word in text.split(separator: " ") {
      let (name, value) = (word.prefix { $0 != "=" }, word.drop { $0 != "=" }.dropFirst())
      if word == "kills" {
        killsWorker = true
      } else if name == "busy", let seconds = Int(value) {
        retryInSeconds = seconds
      } else if name == "fails", let count = Int(value) {
        initialFailureCount = count
      } else if value.last == "%", let share = Double(value.dropLast()),
        let path = Self.shares.first(where: { $0.0 == name })?.1
      {
        self[keyPath: path] = share / 100
      } else {
        let times = word.split(separator: "-").compactMap { Double($0) }
        guard let low = times.first, let high = times.last, low <= high, times.count <= 2 else { return nil }
        time = .seconds(low)...(.seconds(high))
      }
    }
  }

  var description: String {
    let (low, high) = (time.lowerBound.text, time.upperBound.text)
    var words = [low == high ? low : "\(low)-\(high)"]
    if initialFailureCount > 0 { words.append("fails=\(initialFailureCount)") }
    for (name, path) in Self.shares where self[keyPath: path] > 0 {
      words.append("\(name)=\((self[keyPath: path] * 100).compactText)%")
    }
    if retryInSeconds > 0 { words.append("busy=\(retryInSeconds)") }
    if killsWorker { words.append("kills") }
    return words.joined(separator: " ")
  }
}

extension Double {
  /// Without a point where it needs none.
  var compactText: String { self == rounded() && abs(self) < 1e15 ? "\(Int(self))" : "\(self)" }
}

/// One start of a task's command.
final class TaskRun {
  let program: Program
  let startTime: Time
  fileprivate(set) var result: RunResult?
  fileprivate(set) var endTime = Time.never
  /// Whether its worker had asked it to end: then a success need not count.
  fileprivate(set) var wasSignalled = false

  init(in program: Program, at time: Time) { (self.program, startTime) = (program, time) }
}

/// All that has happened to one task.
final class TaskRecord {
  let id: Int
  private unowned let ledger: Ledger
  let behaviour: TaskBehaviour
  fileprivate(set) var runs: [TaskRun] = []
  /// How many copies of it the broker has.
  private(set) var copyCount = 0
  /// Whether a queue has ever had it.
  private(set) var wasAccepted = false
  /// How often it came to a queue of failed tasks.
  private(set) var parkCount = 0
  var isParked: Bool { parkCount > 0 }
  /// When the first queue had it.
  private(set) var acceptTime = Time.never
  /// Whether somebody waits for an answer: then it is not retried for longer.
  var isCall = false
  /// Whether its caller has sent it again, after a lost connection.
  var isRepeatedCall = false
  /// When the last of its copies was gone.
  private(set) var goneTime = Time.never
  /// How often publishers with `--once-per` have sent it.
  var oncePerPublishCount = 0
  /// Why it may be gone without a success.
  private(set) var lossReason: Disposition?
  /// The worker that has acknowledged it when it started: nobody else gets it.
  var noAckWorker: Program?
  /// The last program whose publish of this task the broker has refused as too large.
  var refusedPublisher: Program?
  /// Whether the queue has taken a settlement for its own.
  var wasSettledByMistake = false
  /// How often a fault has hit it: each time it may run once more.
  private(set) var allowedReruns = 0
  private var lastFaultTime = Time(nanoseconds: -1)

  init(_ id: Int, _ behaviour: TaskBehaviour, _ ledger: Ledger) {
    (self.id, self.behaviour, self.ledger) = (id, behaviour, ledger)
  }

  /// Those that may count, and those that must.
  var successCount: Int { runs.count { $0.result == .succeeded } }
  var certainSuccessCount: Int { runs.count { $0.result == .succeeded && !$0.wasSignalled } }

  func recordArrival(in queue: String) {
    (copyCount, wasAccepted, acceptTime) = (copyCount + 1, true, min(acceptTime, ledger.world.now))
    if queue.hasSuffix(".failed") { parkCount += 1 }
  }

  func recordRemoval(_ end: Disposition) {
    copyCount -= 1
    goneTime = copyCount == 0 ? ledger.world.now : .never
    if end == .deleted || end == .dropped || end == .expired { lossReason = end }
    guard copyCount == 0, successCount == 0, lossReason == nil, end != .moved, noAckWorker == nil else {
      return
    }
    ledger.world.reportViolation("task \(id) is lost: \(end.rawValue), and not done")
    lossReason = end
  }

  /// A copy of it has arrived that its client may have given up: the client counts on the original.
  func recordLateArrival() { allowedReruns += 1 }

  /// A fault has hit it: its connection, channel or consumer has ended, or its publisher does not know whether it arrived.
  ///
  /// `moment` is that of the fault, which concerns all copies of a task together, and explains one more run. With
  /// `--on-failure requeue`, a task that fails at once has several while the broker confirms slowly, and each may run.
  func allowRerun(forFaultAt moment: Time) {
    guard moment - lastFaultTime > .seconds(0.000_5) else { return }
    (allowedReruns, lastFaultTime) = (
      allowedReruns + (ledger.requeuesFailures ? max(1, copyCount) : 1), moment
    )
  }
}

/// The tasks of a story.
final class Ledger {
  let world: World
  private(set) var tasks: [Int: TaskRecord] = [:]
  /// Whether a worker publishes a task that has failed to its queue at once.
  var requeuesFailures = false
  /// How often an answer to each task was published.
  private(set) var answers: [Int: Int] = [:]

  init(_ world: World) { self.world = world }

  var inOrder: [TaskRecord] { tasks.values.sorted { $0.id < $1.id } }

  /// The task whose body this is: it begins with the task's number.
  func registerTask(withBody body: [UInt8]) -> TaskRecord? {
    let text = String(decoding: body.prefix(200), as: UTF8.self)
    if text.hasPrefix("answer "), let number = Int(text.dropFirst(7).prefix(while: \.isNumber)) {
      answers[number, default: 0] += 1
      return nil
    }
    guard let number = Int(text.prefix(while: \.isNumber)) else { return nil }
    if let task = tasks[number] { return task }
    let behaviour =
      TaskBehaviour(text.drop(while: \.isNumber).prefix { $0 != "\"" && $0 != "\n" }) ?? TaskBehaviour()
    let task = TaskRecord(number, behaviour, self)
    tasks[number] = task
    return task
  }

  func beginRun(of task: TaskRecord, in program: Program) -> TaskRun {
    let run = TaskRun(in: program, at: world.now)
    task.runs.append(run)
    return run
  }

  func endRun(_ run: TaskRun, _ end: RunResult, wasSignalled: Bool = false) {
    if run.result == nil { (run.result, run.wasSignalled, run.endTime) = (end, wasSignalled, world.now) }
  }
}

/// How a run has ended.
enum RunResult { case succeeded, failed, parked, crashed, interrupted }
