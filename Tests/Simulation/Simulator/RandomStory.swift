import Glibc

/// Generates the story of a seed, with random options and random faults, several of which often coincide.
///
/// Two stories in three have a worker or a publisher. RandomStory+Scenarios.swift generates the others.
///
/// - Important: All choices come from one generator. Adding, removing or reordering a draw changes the stories of
///   the seeds.
struct RandomStory {
  /// How a worker passes tasks to its command.
  private enum CommandMode { case onePerTask, batch, resident }

  /// The kinds of faults from which a story chooses.
  private enum FaultKind {
    case cutConnections, silence, restart, alarm, deleteQueue, moveQueue, stopQueue, closeChannel, borrow
    case forgetConsumers, breakQueue, muteQueue, killOrRefuseCommands

    /// Each entry is drawn separately, so cut connections are twice as likely as each other kind.
    static let candidates: [FaultKind] = [
      .cutConnections, .cutConnections, .silence, .restart, .alarm, .deleteQueue, .moveQueue, .stopQueue,
      .closeChannel, .borrow, .forgetConsumers, .breakQueue, .muteQueue, .killOrRefuseCommands,
    ]
  }

  /// The types of the queues that exist when a story begins; `workq` creates the other queues.
  static let queueTypes: [String] = ["default", "quorum", "classic"]

  var random: SeededRandom
  var story = Story()
  /// The length of the period in which tasks arrive and faults happen.
  let length: Time
  /// The times shortly after which half of the events happen, so that they coincide.
  let burstTimes: [Time]
  /// The queues that get tasks and faults.
  var queues = ["q"]
  /// Whether short-lived programs are killed or cut right after they start.
  var hasStartupFaults = false
  /// A task id that is above all ids in the story.
  var nextTaskID = 0

  private init(_ seed: UInt64) {
    var random = SeededRandom(seed)
    let length = Time.seconds(random.pick([1, 60, 60, 3600]))
    burstTimes = (0..<3).map { _ in Self.roundedToMilliseconds(length.seconds * random.nextFraction()) }
    self.random = random
    self.length = length
    story.seed = seed
  }

  static func story(_ seed: UInt64) -> Story {
    var generator = RandomStory(seed)
    generator.setConditions()
    let isScenario = seed % 3 == 0
    if isScenario {
      generator.addScenario()
    } else if generator.random.roll(0.2) {
      generator.addPublisher()
    } else {
      generator.addWorker()
    }
    generator.addFaults(hittingAllPrograms: isScenario)
    generator.addPolicies(limitingLengths: !isScenario)
    generator.addFaultsOfDrains(limitingLengths: !isScenario)
    generator.story.events = generator.story.events.enumerated()
      .sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }.map(\.element)
    return generator.story
  }

  mutating func add(_ time: Time, _ action: Story.Action) {
    story.events.append(.init(time: time, action: action))
  }

  private static func roundedToMilliseconds(_ seconds: Double) -> Time {
    .seconds((seconds * 1000).rounded() / 1000)
  }

  /// Draws the time of an event, which is either near a burst or anywhere in the story.
  mutating func nextEventTime() -> Time {
    let isInBurst = random.roll(0.5)
    let base = isInBurst ? random.pick(burstTimes).seconds : length.seconds * random.nextFraction()
    let offset = random.nextTime(in: .seconds(0.001)...(.seconds(1))).seconds
    return Self.roundedToMilliseconds(base + offset)
  }

  /// Draws a duration between two numbers of seconds, and rounds it to a few digits to keep the story readable.
  mutating func nextDuration(_ low: Double, _ high: Double) -> Time {
    let seconds = random.nextTime(in: .seconds(low)...(.seconds(high))).seconds
    let stepsPerSecond: Double = if seconds < 0.1 { 1000 } else if seconds < 10 { 10 } else { 1 }
    return .seconds(max(low, (seconds * stepsPerSecond).rounded() / stepsPerSecond))
  }

  private mutating func setConditions() {
    story.conditions.version = random.pick(["3.10.8", "4.0.5", "4.3.6"])
    story.conditions.defaultsToQuorum = random.roll(0.3)
    let latencies: [(Double, Double)] = [(0.000_05, 0.001), (0.000_01, 0.000_02), (0.01, 0.1)]
    let latency = random.pick(latencies)
    story.conditions.latency = .seconds(latency.0)...(.seconds(latency.1))
    if random.roll(0.2) {
      story.conditions.spikeProbability = 0.01
      story.conditions.maxSpikeLatency = .seconds(random.pick([0.1, 2, 20]))
    }
    if random.roll(0.3) { story.conditions.confirmTime = .seconds(0.001)...(.seconds(1)) }
  }

  // MARK: Programs

  mutating func makeBehaviour() -> TaskBehaviour {
    var behaviour = TaskBehaviour()
    let times: [(Double, Double)] = [(0.001, 0.01), (0.001, 1), (0.1, 60), (1, 600)]
    // A few tasks take longer than the broker's consumer timeout.
    let time = random.roll(0.05) ? (600, 3000) : random.pick(times)
    behaviour.time = .seconds(time.0)...(.seconds(time.1))
    behaviour.failureProbability = random.pick([0, 0.1, 0.5])
    if random.roll(0.2) { behaviour.parkProbability = 0.05 }
    if random.roll(0.2) { behaviour.crashProbability = 0.05 }
    if random.roll(0.2) { behaviour.ignoreTermProbability = 0.5 }
    if random.roll(0.1) { behaviour.retryInSeconds = random.pick([1, 20]) }
    return behaviour
  }

  private mutating func addTasks() {
    // Most faults need few tasks, and the time is better spent on another story.
    let total = random.pick([0, 1, 3, 10, 10, 30, 100])
    nextTaskID = total + 1
    var first = 0
    while first < total {
      let count = min(total - first, random.pick([1, 5, 100]))
      var behaviour = makeBehaviour()
      if total == 100 { behaviour.time = .seconds(0.001)...(.seconds(0.1)) }
      let tasks = Story.Tasks(first: first, last: first + count - 1, behaviour: behaviour)
      let time = nextEventTime()
      add(time, .tasks(tasks, queue: random.pick(queues)))
      first += count
    }
    guard total > 0 else { return }
    if random.roll(0.05) { addPoisonMessage(id: total) }
  }

  mutating func addPoisonMessage(id: Int) {
    var poison = TaskBehaviour()
    poison.killsWorker = true
    add(nextEventTime(), .tasks(.init(first: id, last: id, behaviour: poison), queue: queues[0]))
  }

  private mutating func addWorker() {
    if random.roll(0.3) { queues.append("r") }
    for queue in queues {
      if random.roll(0.8) { add(.zero, .queue(queue, type: random.pick(Self.queueTypes))) }
    }
    let options = makeWorkerOptions()
    let queueOptions = queues.enumerated().flatMap { [$0.offset == 0 ? "-q" : "--also", $0.element] }
    let arguments = ["work"] + queueOptions + options + ["--", "true"]
    // A worker with `--drain` starts later, because it exits at once if no task is ready.
    let startTime = options.contains("--drain") ? nextEventTime() : .zero
    add(startTime, .run("worker", isService: true, arguments: arguments, input: nil))
    addTasks()
    // The worker is stopped either among the faults or after them.
    let stopTime = random.roll(0.4) ? nextEventTime() : length + nextDuration(1, 1000)
    add(stopTime, .signal(SIGTERM, program: "worker"))
    if random.roll(0.2) { add(stopTime + nextDuration(0.001, 100), .signal(SIGTERM, program: "worker")) }
    if random.roll(0.2) {
      // This drain meets the retries that the first worker has left.
      let drain = ["work", "-q", "q", "--drain"] + (random.roll(0.5) ? ["--wait-for-retries"] : [])
      add(
        stopTime + nextDuration(0.01, 10),
        .run("next", isService: true, arguments: drain + ["--", "true"], input: nil))
    }
    addControlRequests()
  }

  /// Adds runs of `pause`, `cancel` and `ps`.
  private mutating func addControlRequests() {
    for number in 0..<random.pick([0, 0, 0, 1, 2]) {
      let name = "pause\(number)"
      let start = nextEventTime()
      if random.roll(0.3) { add(start + nextDuration(0.1, 20), .kill(name, withinCalls: 0)) }
      let queue = random.pick(queues)
      let seconds = random.pick([1, 20, 60])
      let arguments = ["pause", queue, "--", "sleep", "\(seconds)"]
      add(start, .run(name, isService: false, arguments: arguments, input: nil))
    }
    if random.roll(0.1) {
      let start = nextEventTime()
      let arguments = ["cancel", "q", "--id", "id-\(random.nextInt(below: 10))"]
      add(start, .run("cancel", isService: false, arguments: arguments, input: nil))
    }
    if random.roll(0.1) {
      add(nextEventTime(), .run("ps", isService: false, arguments: ["ps", "q"], input: nil))
    }
  }

  private mutating func makeWorkerOptions() -> [String] {
    var options: [String] = []
    func add(_ words: String...) { options += words }
    let concurrency = random.pick([1, 1, 2, 5, 20])
    if concurrency > 1 { add("-j", "\(concurrency)") }
    let mode: CommandMode = random.pick([.onePerTask, .onePerTask, .batch, .resident])
    switch mode {
    case .batch:
      add("--batch", "\(random.pick([2, 10, 50]))", "--batch-wait", random.pick(["0.1s", "5s"]))
      if random.roll(0.5) { add("--batch-format=jsonl") }
    case .resident:
      add("--resident", "--window", "\(random.pick([1, 2, 10]))")
      if random.roll(0.3) { add("--max-tasks", "\(random.pick([1, 5]))") }
      if random.roll(0.5) { add("--resident=lines") }
    case .onePerTask:
      let prefetches: [Int] = [concurrency, 2 * concurrency, 50, queues.count > 1 ? 50 : 0]
      if random.roll(0.3) { add("--prefetch", "\(random.pick(prefetches))") }
    }
    if random.roll(0.2) { add("--drain") }
    if random.roll(0.1) { add("--count", "\(random.pick([1, 5, 50]))") }
    if random.roll(0.1) { add("--idle-timeout", "\(random.pick([1, 30]))s") }
    if random.roll(0.1) { add("--max-time", "\(random.pick([1, 30, 1000]))s") }
    if random.roll(0.3) { add("--max-attempts", "\(random.pick([1, 3, 0]))") }
    if random.roll(0.3) { add("--retry-delay", "\(random.pick([1, 60]))s") }
    if random.roll(0.2) {
      add("--on-failure", random.pick(["requeue", "park", "drop"]))
    } else if random.roll(0.2) {
      add("--no-ack")
    }
    if random.roll(0.1) { add("--failed-queue", "lost.failed") }
    if random.roll(0.1) { add("--retry-max-delay", "5s") }
    if random.roll(0.1) { add("--kill-after", "1s") }
    if random.roll(0.1) { add("--metrics", "/worker.prom") }
    if random.roll(0.1) { add("--pause-after", "3") }
    if random.roll(0.1) { add("--rate", random.pick(["1/s", "100/s"])) }
    if random.roll(0.2) { add("--grace", "\(random.pick([0, 1, 30]))s") }
    if random.roll(0.2) { add("--timeout", "\(random.pick([1, 10, 100]))s") }
    let forwardsOutput = random.roll(0.1)
    if forwardsOutput, mode == .onePerTask { add("--then", "next") }
    if random.roll(0.1) { add("--no-control") }
    if random.roll(0.1) {
      if random.roll(0.5) { add("--no-reconnect") } else { add("--retry-for", "60s") }
    }
    if random.roll(0.2) { add("--obey-consumer-timeout") }
    return options
  }

  private mutating func addPublisher() {
    queues = ["q"]
    if random.roll(0.5) { add(.zero, .queue("q", type: random.pick(Self.queueTypes))) }
    var arguments = ["publish", "--lines", "-q", "q"]
    if random.roll(0.5) { arguments += ["--retry-for", random.pick(["10s", "300s", "1d"])] }
    if random.roll(0.2) { arguments += ["--confirm-timeout", "1s"] }
    if random.roll(0.2) { arguments += ["--delay", "10s"] }
    if random.roll(0.3) { arguments += ["--failed-to", "/failed"] }
    let tasks = Story.Tasks(first: 0, last: random.pick([0, 9, 99, 99, 1499]), behaviour: TaskBehaviour())
    // The publisher runs only briefly, so its start is drawn like the time of a fault.
    add(nextEventTime(), .run("publisher", isService: false, arguments: arguments, input: tasks))
    if random.roll(0.1) { add(nextEventTime(), .signal(SIGTERM, program: "publisher")) }
  }

  // MARK: Faults

  /// Adds faults; those that concern a program hit either the first program or any program of the story.
  private mutating func addFaults(hittingAllPrograms: Bool) {
    let probability = random.pick([0, 0, 0.1, 0.3])
    let names = story.events.compactMap { event in
      if case .run(let name, _, _, _) = event.action { name } else { nil }
    }
    for kind in FaultKind.candidates {
      guard random.roll(probability) else { continue }
      for _ in 0...random.nextInt(below: 3) {
        let name = hittingAllPrograms ? random.pick(names) : names[0]
        let queue = random.pick(queues)
        let action = makeFault(kind, program: name, queue: queue)
        let start = nextEventTime()
        add(start, action)
        guard kind == .deleteQueue, name == "worker" else { continue }
        guard random.roll(0.5) else { continue }
        // The recreated queue may give these tasks the sequence numbers of old tasks that are still running.
        let tasks = Story.Tasks(first: nextTaskID, last: nextTaskID + 9, behaviour: makeBehaviour())
        add(start + nextDuration(0.1, 10), .tasks(tasks, queue: queue))
        nextTaskID += tasks.count
      }
    }
  }

  /// Adds faults that hide work from a drain, which runs too briefly to meet many of the other faults.
  private mutating func addFaultsOfDrains(limitingLengths: Bool) {
    for event in story.events {
      guard case .run(let name, _, let arguments, _) = event.action, arguments.contains("--drain") else {
        continue
      }
      if random.roll(0.2) {
        // The longest of these delays outlast a drain's wait for its old connection.
        let delay: Time = random.pick([.zero, nextDuration(1, 100), nextDuration(200, 400)])
        add(event.time + nextDuration(0.01, 30), .cutConnections(name, noticedAfter: delay))
      }
      if limitingLengths, isDefaultQueue("q"), random.roll(0.2) {
        add(event.time, .limitLength("q", limit: 0, duration: nextDuration(10, 900)))
      }
    }
  }

  private mutating func makeFault(_ kind: FaultKind, program: String, queue: String) -> Story.Action {
    switch kind {
    case .cutConnections:
      let delays = [Time.zero, nextDuration(0.001, 1), nextDuration(1, 100)]
      return .cutConnections(program, noticedAfter: random.pick(delays))
    case .silence: return .silence(program, nextDuration(0.1, 200))
    case .restart: return .restart(nextDuration(0.01, 100))
    case .alarm: return .alarm(nextDuration(0.01, 200))
    case .deleteQueue: return .deleteQueue(queue)
    case .moveQueue: return .moveQueue(queue)
    case .stopQueue:
      let name = random.roll(0.5) ? queue : "\(queue).retry.10000ms"
      return .stopQueue(name, nextDuration(0.01, 100))
    case .closeChannel: return .closeChannel(program)
    case .borrow:
      let count = 1 + random.nextInt(below: 30)
      return .borrow(count, queue: queue, nextDuration(0.001, 100))
    case .forgetConsumers: return .forgetConsumers(queue)
    case .breakQueue: return .breakQueue(queue, nextDuration(0.01, 100))
    case .muteQueue: return .muteQueue(queue, nextDuration(0.01, 100))
    case .killOrRefuseCommands:
      if random.roll(0.7) { return .kill(program, withinCalls: 1 + random.nextInt(below: 30)) }
      return .refuseCommands(1 + random.nextInt(below: 5), program: program)
    }
  }
}
