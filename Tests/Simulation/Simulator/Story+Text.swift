/// The text form of a story, which Tests/Simulation/README.md describes.
extension Story {
  var description: String {
    ([conditions.description(seed: seed)] + events.map(\.description)).joined(separator: "\n")
  }

  /// Parses a story, and throws an error that quotes the first line that is not understood.
  init(text: String) throws(StoryError) {
    for line in text.split(separator: "\n") where !line.hasPrefix("#") {
      let line = line.split(separator: " ").joined(separator: " ")
      guard !line.isEmpty else { continue }
      if line.hasPrefix("RabbitMQ ") {
        guard let (conditions, seed) = Conditions.parse(line) else { throw StoryError(unknownLine: line) }
        self.conditions = conditions
        self.seed = seed
      } else {
        guard let event = Event(line) else { throw StoryError(unknownLine: line) }
        events.append(event)
      }
    }
  }
}

/// Why a story cannot be read or played.
struct StoryError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
  init(unknownLine line: String) { description = "this line is not understood: \(line)" }
}

extension Conditions {
  /// Returns the first line of a story.
  func description(seed: UInt64) -> String {
    func range(_ times: ClosedRange<Time>) -> String { "\(times.lowerBound.text)-\(times.upperBound.text)" }
    let spikes =
      spikeProbability > 0 ? ", \((spikeProbability * 100).compactText)% up to \(maxSpikeLatency.text)" : ""
    return "RabbitMQ \(version), latency \(range(latency))\(spikes), confirms \(range(confirmTime))"
      + (defaultsToQuorum ? ", quorum by default" : "")
      + "\(createsClassicQueues ? ", WORKQ_QUEUE_TYPE=classic" : ""), seed \(seed)"
  }

  /// Parses the first line of a story, in which all but the version is optional.
  static func parse(_ line: String) -> (Conditions, seed: UInt64)? {
    let pattern =
      #/RabbitMQ ([0-9.]+)(, latency ([0-9.]+)-([0-9.]+))?(, ([0-9.]+)% up to ([0-9.]+))?(, confirms ([0-9.]+)-([0-9.]+))?(, quorum by default)?(, WORKQ_QUEUE_TYPE=classic)?(, seed (\d+))?/#
    guard let match = line.wholeMatch(of: pattern) else { return nil }
    var conditions = Conditions()
    conditions.version = String(match.1)
    if let low = match.3.flatMap({ Time($0) }), let high = match.4.flatMap({ Time($0) }) {
      conditions.latency = low...high
    }
    if let percentage = match.6.flatMap({ Double($0) }), let maxLatency = match.7.flatMap({ Time($0) }) {
      conditions.spikeProbability = percentage / 100
      conditions.maxSpikeLatency = maxLatency
    }
    if let low = match.9.flatMap({ Time($0) }), let high = match.10.flatMap({ Time($0) }) {
      conditions.confirmTime = low...high
    }
    conditions.defaultsToQuorum = match.11 != nil
    conditions.createsClassicQueues = match.12 != nil
    return (conditions, match.14.flatMap { UInt64($0) } ?? 1)
  }
}

extension Story.Tasks {
  var description: String { "\(first)-\(last)" }
}

extension Story.Event {
  var description: String { "\(time.text) \(action.description)" }

  init?(_ line: String) {
    let words = line.split(separator: " ", maxSplits: 1)
    guard words.count == 2, let time = Time(words[0]), let action = Story.Action(String(words[1])) else {
      return nil
    }
    self.init(time: time, action: action)
  }
}

extension Story.Action {
  var description: String {
    switch self {
    case .queue(let name, let type): "queue \(name) \(type)"
    case .run(let name, let isService, let arguments, let input):
      "\(isService ? "service" : "run") \(name): workq \(arguments.joined(separator: " "))"
        + (input.map { " < tasks \($0.description): \($0.behaviour.description)" } ?? "")
    case .tasks(let tasks, let queue):
      "\(tasks.areStamped ? "stamped " : "")tasks \(tasks.description) for \(queue): \(tasks.behaviour.description)"
    case .haveStarted(let tasks, let runCount, let isUpperBound):
      "tasks \(tasks.lowerBound)-\(tasks.upperBound) have started \(isUpperBound ? "at most " : "")"
        + (runCount == 1 ? "once" : "\(runCount) times")
    case .hasMessages(let queue, let count): "queue \(queue) has \(count) tasks"
    case .hasSaid(let program, let text, let isExpected):
      "\(program) has \(isExpected ? "" : "not ")said \(text)"
    case .areDone(let tasks, let maxSuccesses):
      "tasks \(tasks.lowerBound)-\(tasks.upperBound) are done "
        + (maxSuccesses == 1 ? "once" : "at most \(maxSuccesses) times")
    case .holdsUnpublishable(let task, let program, let runCount):
      "\(program) holds task \(task) after \(runCount) \(runCount == 1 ? "run" : "runs")"
    case .hasExited(let program, let code): "\(program) has ended with \(code)"
    case .signal(let number, let program):
      "signal \(Self.signals.first { $0.1 == number }?.0 ?? "\(number)") to \(program)"
    case .kill(let program, let calls): "kill \(program) within \(calls) calls"
    case .cutConnections(let program, let time): "cut \(program), noticed after \(time.text)"
    case .silence(let program, let time): "silence \(program) for \(time.text)"
    case .restart(let time): "restart for \(time.text)"
    case .alarm(let time): "alarm for \(time.text)"
    case .limitMessageSize(let bytes, let duration): "limit messages to \(bytes) bytes for \(duration.text)"
    case .limitDeliveries(let queue, let limit): "policy for \(queue): delivery-limit \(limit)"
    case .limitLength(let queue, let limit, let duration):
      "policy for \(queue): max-length \(limit) for \(duration.text)"
    case .deleteQueue(let queue): "delete \(queue)"
    case .moveQueue(let queue): "move \(queue)"
    case .stopQueue(let queue, let time): "stop \(queue) for \(time.text)"
    case .muteQueue(let queue, let time): "mute \(queue) for \(time.text)"
    case .breakQueue(let queue, let time): "break \(queue) for \(time.text)"
    case .forgetConsumers(let queue): "forget the consumers of \(queue)"
    case .closeChannel(let program): "close a channel of \(program)"
    case .borrow(let count, let queue, let time): "take \(count) from \(queue) for \(time.text)"
    case .read(let count, let queue, let time): "read \(count) from \(queue) for \(time.text)"
    case .refuseCommands(let count, let program): "refuse \(count) commands of \(program)"
    }
  }

  /// The signals that a story can send, with their numbers on Linux.
  private static let signals: [(String, Int32)] = [("HUP", 1), ("INT", 2), ("USR1", 10), ("TERM", 15)]

  init?(_ text: String) {
    func tasks(_ first: Substring, _ last: Substring, _ behaviour: Substring) -> Story.Tasks? {
      guard let first = Int(first), let last = Int(last), let behaviour = TaskBehaviour(behaviour) else {
        return nil
      }
      return Story.Tasks(first: first, last: last, behaviour: behaviour)
    }
    if let match = text.wholeMatch(of: #/queue (\S+) (\S+)/#) {
      self = .queue(String(match.1), type: String(match.2))
    } else if let match = text.wholeMatch(
      of: #/(service|run) (\S+): workq (.*?)( < tasks (\d+)-(\d+): (.*))?/#)
    {
      var input: Story.Tasks?
      if let first = match.5, let last = match.6, let behaviour = match.7 {
        input = tasks(first, last, behaviour)
        guard input != nil else { return nil }
      }
      self = .run(
        String(match.2), isService: match.1 == "service",
        arguments: match.3.split(separator: " ").map(String.init), input: input)
    } else if let match = text.wholeMatch(of: #/(stamped )?tasks (\d+)-(\d+) for (\S+): (.*)/#) {
      guard var tasks = tasks(match.2, match.3, match.5) else { return nil }
      tasks.areStamped = match.1 != nil
      self = .tasks(tasks, queue: String(match.4))
    } else if let match = text.wholeMatch(
      of: #/tasks (\d+)-(\d+) have started (at most )?(?:once|(\d+) times)/#)
    {
      guard let first = Int(match.1), let last = Int(match.2), first <= last else { return nil }
      self = .haveStarted(
        first...last, runCount: match.4.flatMap { Int($0) } ?? 1, isUpperBound: match.3 != nil)
    } else if let match = text.wholeMatch(of: #/queue (\S+) has (\d+) tasks/#), let count = Int(match.2) {
      self = .hasMessages(String(match.1), count: count)
    } else if let match = text.wholeMatch(of: #/(\S+) has (not )?said (.*)/#) {
      self = .hasSaid(String(match.1), text: String(match.3), isExpected: match.2 == nil)
    } else if let match = text.wholeMatch(of: #/tasks (\d+)-(\d+) are done (?:once|at most (\d+) times)/#) {
      guard let first = Int(match.1), let last = Int(match.2), first <= last else { return nil }
      self = .areDone(first...last, maxSuccesses: match.3.flatMap { Int($0) } ?? 1)
    } else if let match = text.wholeMatch(of: #/(\S+) holds task (\d+) after (\d+) runs?/#) {
      guard let task = Int(match.2), let runCount = Int(match.3) else { return nil }
      self = .holdsUnpublishable(task: task, program: String(match.1), runCount: runCount)
    } else if let match = text.wholeMatch(of: #/(\S+) has ended with (\d+)/#), let code = Int32(match.2) {
      self = .hasExited(String(match.1), code: code)
    } else if let match = text.wholeMatch(of: #/limit messages to (\d+) bytes for (\S+)/#) {
      guard let bytes = Int(match.1), let duration = Time(match.2) else { return nil }
      self = .limitMessageSize(bytes: bytes, duration: duration)
    } else if let match = text.wholeMatch(of: #/policy for (\S+): delivery-limit (\d+)/#) {
      guard let limit = Int(match.2) else { return nil }
      self = .limitDeliveries(String(match.1), limit: limit)
    } else if let match = text.wholeMatch(of: #/policy for (\S+): max-length (\d+) for (\S+)/#) {
      guard let limit = Int(match.2), let duration = Time(match.3) else { return nil }
      self = .limitLength(String(match.1), limit: limit, duration: duration)
    } else if let match = text.wholeMatch(of: #/signal (\w+) to (\S+)/#) {
      guard let number = Self.signals.first(where: { $0.0 == match.1 })?.1 else { return nil }
      self = .signal(number, program: String(match.2))
    } else if let match = text.wholeMatch(of: #/kill (\S+)( within (\d+) calls)?/#) {
      self = .kill(String(match.1), withinCalls: match.3.flatMap { Int($0) } ?? 0)
    } else if let match = text.wholeMatch(of: #/cut (\S+), noticed after (\S+)/#), let time = Time(match.2) {
      self = .cutConnections(String(match.1), noticedAfter: time)
    } else if let match = text.wholeMatch(of: #/close a channel of (\S+)/#) {
      self = .closeChannel(String(match.1))
    } else if let match = text.wholeMatch(of: #/(delete|move) (\S+)/#) {
      self = match.1 == "delete" ? .deleteQueue(String(match.2)) : .moveQueue(String(match.2))
    } else if let match = text.wholeMatch(of: #/(take|read) (\d+) from (\S+) for (\S+)/#),
      let count = Int(match.2),
      let time = Time(match.4)
    {
      let queue = String(match.3)
      self = match.1 == "take" ? .borrow(count, queue: queue, time) : .read(count, queue: queue, time)
    } else if let match = text.wholeMatch(of: #/refuse (\d+) commands of (\S+)/#), let count = Int(match.1) {
      self = .refuseCommands(count, program: String(match.2))
    } else if let match = text.wholeMatch(of: #/forget the consumers of (\S+)/#) {
      self = .forgetConsumers(String(match.1))
    } else if let match = text.wholeMatch(of: #/(silence|stop|break|mute) (\S+) for (\S+)/#),
      let time = Time(match.3)
    {
      let name = String(match.2)
      self =
        switch match.1 {
        case "stop": .stopQueue(name, time)
        case "break": .breakQueue(name, time)
        case "mute": .muteQueue(name, time)
        default: .silence(name, time)
        }
    } else if let match = text.wholeMatch(of: #/(restart|alarm) for (\S+)/#), let time = Time(match.2) {
      self = match.1 == "restart" ? .restart(time) : .alarm(time)
    } else {
      return nil
    }
  }
}
