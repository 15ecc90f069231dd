/// Stories that nobody has thought of: a worker or a publisher with random options, and random faults, often several within a
/// moment.
///
/// One in three has other programs: see OtherStories.swift.
struct RandomStory {
  var random: SeededRandom
  var story = Story()
  /// How long tasks arrive and faults happen.
  let length: Time
  /// When several things happen together.
  let burstTimes: [Time]
  var queues = ["q"]
  /// Whether programs are hit when they have just started.
  var hasStartupFaults = false
  private var count = 0
  var nextTaskID = 0

  private init(_ seed: UInt64) {
    var random = SeededRandom(seed)
    let length = Time.seconds(random.pick([1, 60, 60, 3600]))
    burstTimes = (0..<3).map { _ in
      Time.seconds((length.seconds * random.nextFraction() * 1000).rounded() / 1000)
    }
    (self.random, self.length, story.seed) = (random, length, seed)
  }

  static func story(_ seed: UInt64) -> Story {
    var generator = RandomStory(seed)
    generator.setConditions()
    if seed % 3 == 0 {
      generator.addScenario()
    } else if generator.random.roll(0.2) {
      generator.addPublisher()
    } else {
      generator.addWorker()
    }
    generator.addFaults(ofAll: seed % 3 == 0)
    generator.story.events = generator.story.events.enumerated()
      .sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }.map(\.element)
    return generator.story
  }

  mutating func add(_ time: Time, _ action: Story.Action) {
    story.events.append(.init(time: time, action: action))
  }
  mutating func nextEventTime() -> Time {
    let time = random.roll(0.5) ? random.pick(burstTimes).seconds : length.seconds * random.nextFraction()
    return .seconds(
      ((time + random.nextTime(in: .seconds(0.001)...(.seconds(1))).seconds) * 1000).rounded() / 1000)
  }
  /// With two digits at most that are not zero.
  mutating func nextDuration(_ low: Double, _ high: Double) -> Time {
    let time = random.nextTime(in: .seconds(low)...(.seconds(high))).seconds
    let unit = time < 0.1 ? 1000.0 : time < 10 ? 10 : 1
    return .seconds(max(low, (time * unit).rounded() / unit))
  }

  private mutating func setConditions() {
    story.conditions.version = random.pick(["3.10.8", "4.0.5", "4.3.6"])
    story.conditions.defaultsToQuorum = random.roll(0.3)
    let latencies: [(Double, Double)] = [(0.000_05, 0.001), (0.000_01, 0.000_02), (0.01, 0.1)]
    let latency = random.pick(latencies)
    story.conditions.latency = .seconds(latency.0)...(.seconds(latency.1))
    if random.roll(0.2) {
      (story.conditions.spikeProbability, story.conditions.maxSpikeLatency) = (
        0.01, .seconds(random.pick([0.1, 2, 20]))
      )
    }
    if random.roll(0.3) { story.conditions.confirmTime = .seconds(0.001)...(.seconds(1)) }
  }

  // MARK: Programs

  mutating func makeBehaviour() -> TaskBehaviour {
    var behaviour = TaskBehaviour()
    let times: [(Double, Double)] = [(0.001, 0.01), (0.001, 1), (0.1, 60), (1, 600)]
    // Few take longer than a broker waits for their acknowledgements.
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
      let part = min(total - first, random.pick([1, 5, 100]))
      var behaviour = makeBehaviour()
      if total == 100 { behaviour.time = .seconds(0.001)...(.seconds(0.1)) }
      add(
        nextEventTime(),
        .tasks(.init(first: first, last: first + part - 1, behaviour: behaviour), queue: random.pick(queues)))
      first += part
    }
    guard total > 0, random.roll(0.05) else { return }
    var deadly = TaskBehaviour()
    deadly.killsWorker = true
    add(nextEventTime(), .tasks(.init(first: total, last: total, behaviour: deadly), queue: queues[0]))
  }

  private mutating func addWorker() {
    if random.roll(0.3) { queues.append("r") }
    for queue in queues where random.roll(0.8) {
      add(.zero, .queue(queue, type: random.pick(["quorum", "classic"])))
    }
    let options = makeWorkerOptions()
    // A drain ends at once if no task waits for it.
    add(
      options.contains("--drain") ? nextEventTime() : .zero,
      .run(
        "worker", isService: true,
        arguments: ["work"] + queues.enumerated().flatMap { [$0.offset == 0 ? "-q" : "--also", $0.element] }
          + options + ["--", "true"], input: nil))
    addTasks()
    // In the middle of the faults, or when all is well again.
    let end = random.roll(0.4) ? nextEventTime() : length + nextDuration(1, 1000)
    add(end, .signal(15, program: "worker"))
    if random.roll(0.2) { add(end + nextDuration(0.001, 100), .signal(15, program: "worker")) }
    if random.roll(0.2) {
      add(
        end + nextDuration(0.01, 10),
        .run("next", isService: true, arguments: ["work", "-q", "q", "--drain", "--", "true"], input: nil))
    }
    for _ in 0..<random.pick([0, 0, 0, 1, 2]) {
      let name = "pause\(count)"
      count += 1
      let start = nextEventTime()
      if random.roll(0.3) { add(start + nextDuration(0.1, 20), .kill(name, withinCalls: 0)) }
      add(
        start,
        .run(
          name, isService: false,
          arguments: ["pause", random.pick(queues), "--", "sleep", "\(random.pick([1, 20, 60]))"], input: nil
        ))
    }
    if random.roll(0.1) {
      add(
        nextEventTime(),
        .run(
          "cancel", isService: false, arguments: ["cancel", "q", "--id", "id-\(random.nextInt(below: 10))"],
          input: nil
        ))
    }
    if random.roll(0.1) {
      add(nextEventTime(), .run("ps", isService: false, arguments: ["ps", "q"], input: nil))
    }
  }

  private mutating func makeWorkerOptions() -> [String] {
    var options: [String] = []
    func add(_ words: String...) { options += words }
    let jobs = random.pick([1, 1, 2, 5, 20])
    if jobs > 1 { add("-j", "\(jobs)") }
    let mode = random.nextInt(below: 4)
    if mode == 2 {
      add("--batch", "\(random.pick([2, 10, 50]))", "--batch-wait", random.pick(["0.1s", "5s"]))
    } else if mode == 3 {
      add("--resident", "--window", "\(random.pick([1, 2, 10]))")
      if random.roll(0.3) { add("--max-tasks", "\(random.pick([1, 5]))") }
    } else if random.roll(0.3) {
      add("--prefetch", "\(random.pick([jobs, 2 * jobs, 50, queues.count > 1 ? 50 : 0]))")
    }
    if mode > 1, random.roll(0.5) { add(mode == 2 ? "--batch-format=jsonl" : "--resident=lines") }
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
    if random.roll(0.1), mode < 2 { add("--then", "next") }
    if random.roll(0.1) { add("--no-control") }
    if random.roll(0.1) {
      if random.roll(0.5) { add("--no-reconnect") } else { add("--retry-for", "60s") }
    }
    return options
  }

  private mutating func addPublisher() {
    queues = ["q"]
    if random.roll(0.5) { add(.zero, .queue("q", type: random.pick(["quorum", "classic"]))) }
    var arguments = ["publish", "--lines", "-q", "q"]
    if random.roll(0.5) { arguments += ["--retry-for", random.pick(["10s", "300s", "1d"])] }
    if random.roll(0.2) { arguments += ["--confirm-timeout", "1s"] }
    if random.roll(0.2) { arguments += ["--delay", "10s"] }
    if random.roll(0.3) { arguments += ["--failed-to", "/failed"] }
    let tasks = Story.Tasks(first: 0, last: random.pick([0, 9, 99, 99, 1499]), behaviour: TaskBehaviour())
    // It needs a moment only, in which the faults can happen.
    add(nextEventTime(), .run("publisher", isService: false, arguments: arguments, input: tasks))
    if random.roll(0.1) { add(nextEventTime(), .signal(15, program: "publisher")) }
  }

  // MARK: Faults

  /// Those of connections and programs hit the first program, or all.
  private mutating func addFaults(ofAll: Bool) {
    let share = random.pick([0, 0, 0.1, 0.3])
    let names = story.events.compactMap { event in
      if case .run(let name, _, _, _) = event.action { name } else { nil }
    }
    for kind in 0..<14 where random.roll(share) {
      for _ in 0...random.nextInt(below: 3) {
        let name = ofAll ? random.pick(names) : names[0]
        let queue = random.pick(queues)
        let action: Story.Action =
          switch kind {
          case 0, 1:
            .cutConnections(
              name, noticedAfter: random.pick([.zero, nextDuration(0.001, 1), nextDuration(1, 100)]))
          case 2: .silence(name, nextDuration(0.1, 200))
          case 3: .restart(nextDuration(0.01, 100))
          case 4: .alarm(nextDuration(0.01, 200))
          case 5: .deleteQueue(queue)
          case 6: .moveQueue(queue)
          case 7: .stopQueue(random.roll(0.5) ? queue : "\(queue).retry.10000ms", nextDuration(0.01, 100))
          case 8: .closeChannel(name)
          case 9: .borrow(1 + random.nextInt(below: 30), queue: queue, nextDuration(0.001, 100))
          case 10: .forgetConsumers(queue)
          case 11: .breakQueue(queue, nextDuration(0.01, 100))
          case 12: .muteQueue(queue, nextDuration(0.01, 100))
          default:
            random.roll(0.7)
              ? .kill(name, withinCalls: 1 + random.nextInt(below: 30))
              : .refuseCommands(1 + random.nextInt(below: 5), program: name)
          }
        let start = nextEventTime()
        add(start, action)
        guard case .deleteQueue = action, name == "worker", random.roll(0.5) else { continue }
        // The new queue may number its tasks like the old one, of which some still run.
        let tasks = Story.Tasks(first: nextTaskID, last: nextTaskID + 9, behaviour: makeBehaviour())
        add(start + nextDuration(0.1, 10), .tasks(tasks, queue: queue))
        nextTaskID += 10
      }
    }
  }
}
