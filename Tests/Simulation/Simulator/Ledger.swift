import Glibc

/// What the commands of a task do, as its body says: `17 0.1-2 fails=10%`.
struct Habits: Equatable {
  /// How long a run takes.
  var time: ClosedRange<Time> = .seconds(0.1)...(.seconds(0.1))
  /// The first runs that fail; the share of runs that fail, that park the task, and that die of a signal.
  var firstFailures = 0
  var (failing, parking, crashing) = (0.0, 0.0, 0.0)
  /// The share of runs that ignore SIGTERM.
  var stubborn = 0.0
  /// For how long a failed run asks to be left alone, in seconds.
  var busy = 0
  /// Whether each run kills its worker.
  var kills = false

  private static var shares: [(String, WritableKeyPath<Habits, Double>)] {
    [("fails", \.failing), ("parks", \.parking), ("crashes", \.crashing), ("stubborn", \.stubborn)]
  }

  init() {}

  /// nil if there is a word that it does not know.
  init?(_ text: some StringProtocol) {
    for word in text.split(separator: " ") {
      let (name, value) = (word.prefix { $0 != "=" }, word.drop { $0 != "=" }.dropFirst())
      if word == "kills" {
        kills = true
      } else if name == "busy", let seconds = Int(value) {
        busy = seconds
      } else if name == "fails", let count = Int(value) {
        firstFailures = count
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
    if firstFailures > 0 { words.append("fails=\(firstFailures)") }
    for (name, path) in Self.shares where self[keyPath: path] > 0 {
      words.append("\(name)=\((self[keyPath: path] * 100).short)%")
    }
    if busy > 0 { words.append("busy=\(busy)") }
    if kills { words.append("kills") }
    return words.joined(separator: " ")
  }
}

extension Double {
  /// Without a point where it needs none.
  var short: String { self == rounded() && abs(self) < 1e15 ? "\(Int(self))" : "\(self)" }
}

/// One start of a task's command.
final class TaskRun {
  enum End { case succeeded, failed, parked, crashed, interrupted }

  let program: Program
  let began: Time
  fileprivate(set) var end: End?
  fileprivate(set) var ended = Time.never
  /// Whether its worker had asked it to end: then a success need not count.
  fileprivate(set) var wasAsked = false

  init(in program: Program, at time: Time) { (self.program, began) = (program, time) }
}

/// All that has happened to one task.
final class TaskRecord {
  let id: Int
  private unowned let ledger: Ledger
  let habits: Habits
  fileprivate(set) var runs: [TaskRun] = []
  /// How many copies of it the broker has.
  private(set) var copies = 0
  /// Whether a queue has ever had it.
  private(set) var wasAccepted = false
  /// How often it came to a queue of failed tasks.
  private(set) var parkings = 0
  var isParked: Bool { parkings > 0 }
  /// When the first queue had it.
  private(set) var accepted = Time.never
  /// Whether somebody waits for an answer: then it is not retried for longer.
  var isCall = false
  /// Whether its caller has sent it again, after a lost connection.
  var isRepeatedCall = false
  /// When the last of its copies was gone.
  private(set) var gone = Time.never
  /// How often publishers with `--once-per` have sent it.
  var publications = 0
  /// Why it may be gone without a success.
  private(set) var excuse: DeliveryEnd?
  /// The worker that has acknowledged it when it started: nobody else gets it.
  var owner: Program?
  /// The last program whose publish of this task the broker has refused as too large.
  var refusedPublisher: Program?
  /// Whether the queue has taken a settlement for its own.
  var isConfused = false
  /// How often a fault has hit it: each time it may run once more.
  private(set) var hits = 0
  private var lastHit = Time(nanoseconds: -1)

  init(_ id: Int, _ habits: Habits, _ ledger: Ledger) {
    (self.id, self.habits, self.ledger) = (id, habits, ledger)
  }

  /// Those that may count, and those that must.
  var successes: Int { runs.count { $0.end == .succeeded } }
  var sureSuccesses: Int { runs.count { $0.end == .succeeded && !$0.wasAsked } }

  func arrived(in queue: String) {
    (copies, wasAccepted, accepted) = (copies + 1, true, min(accepted, ledger.world.now))
    if queue.hasSuffix(".failed") { parkings += 1 }
  }

  func left(_ end: DeliveryEnd) {
    copies -= 1
    gone = copies == 0 ? ledger.world.now : .never
    if end == .deleted || end == .dropped || end == .expired { excuse = end }
    guard copies == 0, successes == 0, excuse == nil, end != .moved, owner == nil else { return }
    ledger.world.violated("task \(id) is lost: \(end.rawValue), and not done")
    excuse = end
  }

  /// A copy of it has arrived that its client may have given up: the client counts on the original.
  func arrivesLate() { hits += 1 }

  /// A fault has hit it: its connection, channel or consumer has ended, or its publisher does not know whether it arrived.
  ///
  /// `moment` is that of the fault, which concerns all copies of a task together, and explains one more run. With
  /// `--on-failure requeue`, a task that fails at once has several while the broker confirms slowly, and each may run.
  func mayRunAgain(since moment: Time) {
    guard moment - lastHit > .seconds(0.000_5) else { return }
    (hits, lastHit) = (hits + (ledger.requeuesFailures ? max(1, copies) : 1), moment)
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
  func task(of body: [UInt8]) -> TaskRecord? {
    let text = String(decoding: body.prefix(200), as: UTF8.self)
    if text.hasPrefix("answer "), let number = Int(text.dropFirst(7).prefix(while: \.isNumber)) {
      answers[number, default: 0] += 1
      return nil
    }
    guard let number = Int(text.prefix(while: \.isNumber)) else { return nil }
    if let task = tasks[number] { return task }
    let habits = Habits(text.drop(while: \.isNumber).prefix { $0 != "\"" && $0 != "\n" }) ?? Habits()
    let task = TaskRecord(number, habits, self)
    tasks[number] = task
    return task
  }

  func begin(_ task: TaskRecord, in program: Program) -> TaskRun {
    let run = TaskRun(in: program, at: world.now)
    task.runs.append(run)
    return run
  }

  func end(_ run: TaskRun, _ end: TaskRun.End, wasAsked: Bool = false) {
    if run.end == nil { (run.end, run.wasAsked, run.ended) = (end, wasAsked, world.now) }
  }
}
