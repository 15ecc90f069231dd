/// Random stories of the programs that are seldom used beside workers: callers, publishers with a spool, and so on.
extension RandomStory {
  mutating func addScenario() {
    // Behind all tasks of these stories.
    (hasStartupFaults, nextTaskID) = (random.roll(0.5), 1000)
    switch random.nextInt(below: 10) {
    case 0...2: addCallers()
    case 3, 4: addBrowsers()
    case 5: addOncePerPublishers()
    case 6: addSpool()
    case 7, 8: addWaitingPublishers()
    default: addSpecialWorker()
    }
  }

  /// Whether it runs until the faults are over.
  private mutating func addStopSignal(of worker: String = "worker") {
    add(random.roll(0.3) ? nextEventTime() : length + nextDuration(1, 1000), .signal(15, program: worker))
  }

  private mutating func addQueue(_ name: String = "q") {
    if random.roll(0.9) { add(.zero, .queue(name, type: random.pick(["quorum", "classic"]))) }
  }

  /// A program that may need a moment only, in which its faults must happen.
  private mutating func addProgram(
    _ name: String, at start: Time, _ arguments: [String], _ input: Story.Tasks? = nil
  ) {
    add(start, .run(name, isService: false, arguments: arguments, input: input))
    guard hasStartupFaults else { return }
    if random.roll(0.2) { add(start, .kill(name, withinCalls: 1 + random.nextInt(below: 60))) }
    if random.roll(0.1) {
      add(
        start + nextTimeToPublish(), .cutConnections(name, noticedAfter: random.pick([.zero, .seconds(1)])))
    }
  }

  /// After a time in which a program has connected, and has perhaps published a part of its tasks.
  private mutating func nextTimeToPublish() -> Time {
    let latency = story.conditions.latency.upperBound
    return random.nextTime(in: latency...Time(nanoseconds: 6 * latency.nanoseconds))
  }

  // MARK: Calls

  private mutating func addCallers() {
    addQueue()
    var service = ["work", "-q", "q", "--reply", "-j", "\(random.pick([1, 5, 20]))"]
    switch random.nextInt(below: 4) {
    case 2: service += ["--batch", "10", "--batch-wait", "0.1s"]
    case 3:
      service += [random.pick(["--resident", "--resident=lines"]), "--window", "\(random.pick([1, 5]))"]
    default: break
    }
    if random.roll(0.5) { service += ["--retry-delay", "1s"] }
    if random.roll(0.3) { service += ["--max-attempts", "\(random.pick([1, 2]))"] }
    if random.roll(0.1) { service += ["--on-failure", random.pick(["requeue", "park"])] }
    add(.zero, .run("worker", isService: true, arguments: service + ["--", "true"], input: nil))
    var first = 0
    for number in 0..<random.pick([1, 1, 2, 4]) {
      var arguments = ["call", "-q", "q", "--lines", "-j", "\(random.pick([1, 5, 50]))"]
      arguments += ["--timeout", random.pick(["5s", "30s", "600s"])]
      if random.roll(0.5) { arguments += ["--retry-for", random.pick(["10s", "300s"])] }
      var behaviour = makeBehaviour()
      behaviour.time = .seconds(0.001)...(.seconds(random.pick([0.1, 1, 10])))
      let last = first + random.pick([1, 10, 10, 50]) - 1
      let start = nextEventTime()
      addProgram(
        "caller\(number)", at: start, arguments, .init(first: first, last: last, behaviour: behaviour))
      first = last + 1
      if random.roll(0.1) { add(start + nextDuration(0.01, 10), .signal(15, program: "caller\(number)")) }
    }
    addStopSignal()
  }

  // MARK: Parked tasks

  /// Somebody looks at tasks and moves them while workers run.
  private mutating func addBrowsers() {
    queues = ["q", "r"]
    for queue in queues { addQueue(queue) }
    var worker = ["work", "-q", "q", "--max-attempts", "\(random.pick([1, 2, 3]))", "--retry-delay", "1s"]
    if random.roll(0.5) { worker += ["-j", "5"] }
    add(.zero, .run("worker", isService: true, arguments: worker + ["--", "true"], input: nil))
    for part in 0..<random.pick([1, 2, 3]) {
      var behaviour = makeBehaviour()
      behaviour.failureProbability = 0.5
      behaviour.time = .seconds(0.001)...(.seconds(random.pick([0.01, 1, 60])))
      let size = random.pick([3, 10, 30])
      add(
        nextEventTime(),
        .tasks(
          .init(first: 30 * part, last: 30 * part + size - 1, behaviour: behaviour),
          queue: random.pick(queues)))
    }
    for number in 0..<random.pick([1, 3, 6]) {
      var arguments = random.pick([
        ["retry", "q"], ["retry", "q"], ["retry", "q", "--now"], ["move", "q.failed", "r"],
        ["move", "q", "r"],
        ["move", "r", "q"], ["retry", "q", "--id", "id-\(random.nextInt(below: 30))"], ["failed", "q"],
        ["peek", "q.failed"], ["peek", "r"], ["peek", "q"],
      ])
      if arguments[0] != "failed", random.roll(0.4) { arguments += ["-c", "\(random.pick([1, 3]))"] }
      let start = random.roll(0.7) ? nextEventTime() : length + nextDuration(0.1, 100)
      addProgram("tool\(number)", at: start, arguments)
      if random.roll(0.1) { add(start + nextDuration(0.001, 1), .signal(15, program: "tool\(number)")) }
    }
    addStopSignal()
  }

  // MARK: Publishers

  /// Machines with the same crontab.
  private mutating func addOncePerPublishers() {
    addQueue()
    let (start, patience) = (nextEventTime(), random.pick([[], ["--retry-for", "1h"]]))
    let count = random.pick([2, 3, 8])
    let first = random.pick([Time.zero, .seconds(0.01)])
    // Perhaps again after half a day.
    for day in 0..<random.pick([1, 1, 2]) {
      for number in 0..<count {
        addProgram(
          "machine\(number)",
          at: start + .seconds(Double(day) * 43_200)
            + (number == 0 ? .zero : first + random.pick([.zero, nextDuration(0.001, 1)])),
          ["publish", "-q", "q", "--once-per", "12h"] + patience,
          .init(first: 0, last: 0, behaviour: TaskBehaviour()))
      }
    }
    // The first one may die before the task is there, or its mark.
    if hasStartupFaults { add(start, .kill("machine0", withinCalls: 1 + random.nextInt(below: 30))) }
    if random.roll(0.5) {
      addProgram(
        "worker", at: start + nextDuration(0.001, 100), ["work", "-q", "q", "--drain", "--", "true"])
    }
  }

  /// Publishers wait for the ends of their tasks.
  private mutating func addWaitingPublishers() {
    addQueue()
    var worker = ["work", "-q", "q", "-j", "\(random.pick([1, 5]))", "--retry-delay", "1s"]
    worker += ["--max-attempts", "\(random.pick([1, 2, 5]))"]
    worker += random.pick([[], [], ["--batch", "10"], ["--resident"], ["--on-failure", "drop"]])
    for number in 0..<random.pick([1, 1, 3]) {
      add(.zero, .run("worker\(number)", isService: true, arguments: worker + ["--", "true"], input: nil))
    }
    var first = 0
    for number in 0..<random.pick([1, 1, 2]) {
      var behaviour = makeBehaviour()
      behaviour.time = .seconds(0.001)...(.seconds(random.pick([0.1, 10, 100])))
      let last = first + random.pick([1, 10, 50]) - 1
      let start = nextEventTime()
      addProgram(
        "waiter\(number)", at: start, ["publish", "--lines", "--wait=3h", "-q", "q"],
        .init(first: first, last: last, behaviour: behaviour))
      if random.roll(0.1) { add(start + nextDuration(0.01, 10), .signal(15, program: "waiter\(number)")) }
      first = last + 1
    }
    // A waiter needs a worker until then.
    add(length + .seconds(11_000), .signal(15, program: "worker0"))
  }

  private mutating func addSpool() {
    addQueue()
    var first = 0
    for number in 0..<random.pick([1, 3, 6]) {
      let last = first + random.pick([1, 1, 10, 100]) - 1
      let tasks = Story.Tasks(first: first, last: last, behaviour: TaskBehaviour())
      let start = random.roll(0.5) ? nextEventTime() : burstTimes[0] + nextDuration(0.001, 1)
      addProgram("publisher\(number)", at: start, ["publish", "--lines", "-q", "q", "--spool"], tasks)
      first = last + 1
    }
    let outage = nextDuration(1, 100)
    if random.roll(0.8) { add(burstTimes[0], .restart(outage)) }
    for number in 0..<random.pick([1, 1, 2]) {
      let start = random.roll(0.3) ? nextEventTime() : burstTimes[0] + outage + nextDuration(0.001, 1)
      addProgram("flush\(number)", at: start, ["publish", "--flush-spool"])
      // In the middle of the tasks.
      if hasStartupFaults {
        add(start + nextTimeToPublish(), .cutConnections("flush\(number)", noticedAfter: .zero))
      }
    }
    if random.roll(0.5) {
      addProgram("worker", at: nextEventTime(), ["work", "-q", "q", "--drain", "--", "true"])
    }
  }

  // MARK: Workers

  /// The queue itself delays the next attempts.
  private mutating func addRetriesByBroker() {
    story.conditions.version = "4.3.6"
    addProgram("declare", at: .zero, ["declare", "q", "--type", "quorum", "--retry-delay", "2s"])
    var worker = ["work", "-q", "q", "--retry-by", "broker", "--max-attempts", "\(random.pick([1, 3, 5]))"]
    if random.roll(0.5) { worker += ["-j", "5"] }
    if random.roll(0.3) { worker.append("--drain") }
    var behaviour = makeBehaviour()
    behaviour.time = .seconds(0.01)...(.seconds(random.pick([0.1, 10, 60])))
    let start = nextDuration(0.5, 2)
    add(start, .tasks(.init(first: 0, last: random.pick([0, 9, 29]), behaviour: behaviour), queue: "q"))
    add(
      start + nextDuration(0.1, 1),
      .run("worker", isService: true, arguments: worker + ["--", "true"], input: nil))
    addStopSignal()
  }

  private mutating func addSpecialWorker() {
    if random.roll(0.3) { return addRetriesByBroker() }
    addQueue()
    var worker = ["work", "-q", "q"]
    let jobs = random.pick([1, 2, 10])
    if jobs > 1 { worker += ["-j", "\(jobs)"] }
    let simulatesWork = random.roll(0.4)
    if simulatesWork {
      if random.roll(0.5) { worker.append("--fake") }
      if random.roll(0.3) { worker.append("--drain") }
    } else {
      worker += random.pick([
        ["--max-failures", "\(random.pick([1, 3]))"], ["--drain", "--wait-for-retries"],
        ["--count", "\(random.pick([1, 5]))"], ["--timeout", "\(random.pick([1, 10]))s"],
        ["--grace", "\(random.pick([0, 1, 10]))s"],
      ])
      if random.roll(0.5) { worker += ["--retry-delay", "\(random.pick([1, 60]))s"] }
    }
    var behaviour = makeBehaviour()
    behaviour.time = .seconds(0.01)...(.seconds(random.pick([0.1, 10, 60])))
    let start = nextEventTime()
    add(start, .tasks(.init(first: 0, last: random.pick([3, 10, 30]), behaviour: behaviour), queue: "q"))
    // A drain would end before.
    let begins = worker.contains("--drain") ? start + .seconds(0.1) : .zero
    add(
      begins,
      .run("worker", isService: true, arguments: worker + (simulatesWork ? [] : ["--", "true"]), input: nil))
    addStopSignal()
  }
}
