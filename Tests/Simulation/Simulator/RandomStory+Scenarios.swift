import Glibc

/// The random stories of less common uses, such as calls, `move` and publishers with a spool.
extension RandomStory {
  mutating func addScenario() {
    hasStartupFaults = random.roll(0.5)
    // No scenario has as many tasks.
    nextTaskID = 1000
    switch random.nextInt(below: 15) {
    case 0...2: addCallers()
    case 3, 4: addBrowsers()
    case 5: addOncePerPublishers()
    case 6: addSpool()
    case 7, 8: addWaitingPublishers()
    case 9, 10: addQueueWaiters()
    case 11: addSpecialWorker()
    default: addFleet()
    }
  }

  /// Sends the worker SIGTERM, either among the faults or after them.
  private mutating func addStopSignal() {
    let time = random.roll(0.3) ? nextEventTime() : length + nextDuration(1, 1000)
    add(time, .signal(SIGTERM, program: "worker"))
  }

  private mutating func addQueue(_ name: String = "q") {
    if random.roll(0.9) { add(.zero, .queue(name, type: random.pick(Self.queueTypes))) }
  }

  /// Adds a program that may run only briefly, and therefore gets its own faults right after its start.
  private mutating func addProgram(
    _ name: String, at start: Time, arguments: [String], input: Story.Tasks? = nil
  ) {
    add(start, .run(name, isService: false, arguments: arguments, input: input))
    guard hasStartupFaults else { return }
    if random.roll(0.2) { add(start, .kill(name, withinCalls: 1 + random.nextInt(below: 60))) }
    if random.roll(0.1) {
      let time = start + nextTimeToPublish()
      add(time, .cutConnections(name, noticedAfter: random.pick([.zero, .seconds(1)])))
    }
  }

  /// Draws a time after which a new program has connected, and has perhaps published some of its tasks.
  private mutating func nextTimeToPublish() -> Time {
    let latency = story.conditions.latency.upperBound
    return random.nextTime(in: latency...Time(nanoseconds: 6 * latency.nanoseconds))
  }

  // MARK: Calls

  /// Adds callers, and a worker that replies to them.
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
      let tasks = Story.Tasks(first: first, last: last, behaviour: behaviour)
      addProgram("caller\(number)", at: start, arguments: arguments, input: tasks)
      first = last + 1
      if random.roll(0.1) {
        add(start + nextDuration(0.01, 10), .signal(SIGTERM, program: "caller\(number)"))
      }
    }
    addStopSignal()
  }

  // MARK: Parked tasks

  /// Adds runs of `peek`, `failed`, `move` and `retry` beside a worker.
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
      let tasks = Story.Tasks(first: 30 * part, last: 30 * part + size - 1, behaviour: behaviour)
      let time = nextEventTime()
      add(time, .tasks(tasks, queue: random.pick(queues)))
    }
    for number in 0..<random.pick([1, 3, 6]) {
      let messageID = "id-\(random.nextInt(below: 30))"
      var arguments = random.pick([
        ["retry", "q"], ["retry", "q"], ["retry", "q", "--now"], ["move", "q.failed", "r"],
        ["move", "q", "r"], ["move", "r", "q"], ["retry", "q", "--id", messageID], ["failed", "q"],
        ["peek", "q.failed"], ["peek", "r"], ["peek", "q"],
      ])
      if arguments[0] != "failed" {
        if random.roll(0.4) { arguments += ["-c", "\(random.pick([1, 3]))"] }
      }
      let start = random.roll(0.7) ? nextEventTime() : length + nextDuration(0.1, 100)
      addProgram("tool\(number)", at: start, arguments: arguments)
      if random.roll(0.1) { add(start + nextDuration(0.001, 1), .signal(SIGTERM, program: "tool\(number)")) }
    }
    addStopSignal()
  }

  // MARK: Publishers

  /// Adds machines with the same crontab, each of which publishes the same task with `--once-per`.
  private mutating func addOncePerPublishers() {
    addQueue()
    let start = nextEventTime()
    let retryOptions: [String] = random.pick([[], ["--retry-for", "1h"]])
    let arguments = ["publish", "-q", "q", "--once-per", "12h"] + retryOptions
    let task = Story.Tasks(first: 0, last: 0, behaviour: TaskBehaviour())
    let machineCount = random.pick([2, 3, 8])
    let headStart = random.pick([Time.zero, .seconds(0.01)])
    // In some stories, all machines publish again in the next period of 12 hours.
    for period in 0..<random.pick([1, 1, 2]) {
      for number in 0..<machineCount {
        var time = start + .seconds(Double(period) * 12 * 3600)
        if number > 0 {
          let delays = [Time.zero, nextDuration(0.001, 1)]
          time = time + headStart + random.pick(delays)
        }
        addProgram("machine\(number)", at: time, arguments: arguments, input: task)
      }
    }
    // The first machine may die before it has published the task or the deduplication token.
    if hasStartupFaults { add(start, .kill("machine0", withinCalls: 1 + random.nextInt(below: 30))) }
    if random.roll(0.5) { addDrainingWorker(at: start + nextDuration(0.001, 100)) }
  }

  private mutating func addDrainingWorker(at start: Time) {
    addProgram("worker", at: start, arguments: ["work", "-q", "q", "--drain", "--", "true"])
  }

  /// Adds workers, and publishers that wait for the completion of their tasks.
  private mutating func addWaitingPublishers() {
    addQueue()
    var worker = ["work", "-q", "q", "-j", "\(random.pick([1, 5, 20]))", "--retry-delay", "1s"]
    worker += ["--max-attempts", "\(random.pick([1, 2, 5]))"]
    worker += random.pick([[], [], ["--batch", "10"], ["--resident"], ["--on-failure", "drop"]])
    for number in 0..<random.pick([1, 1, 3]) {
      add(.zero, .run("worker\(number)", isService: true, arguments: worker + ["--", "true"], input: nil))
    }
    var first = 0
    for number in 0..<random.pick([1, 1, 2]) {
      var behaviour = makeBehaviour()
      behaviour.time = .seconds(0.001)...(.seconds(random.pick([0.002, 0.1, 10, 100])))
      let last = first + random.pick([1, 10, 50]) - 1
      let start = nextEventTime()
      addProgram(
        "waiter\(number)", at: start, arguments: ["publish", "--lines", "--wait=3h", "-q", "q"],
        input: .init(first: first, last: last, behaviour: behaviour))
      if random.roll(0.1) {
        add(start + nextDuration(0.01, 10), .signal(SIGTERM, program: "waiter\(number)"))
      }
      // This kill is timed to hit the worker while it settles the first tasks.
      if random.roll(0.3) {
        let time = start + nextTimeToPublish() + nextDuration(0.001, 1)
        add(time, .kill("worker0", withinCalls: 1 + random.nextInt(below: 60)))
      }
      if random.roll(0.3) {
        addProgram("retry\(number)", at: start + nextDuration(0.1, 30), arguments: ["retry", "q"])
      }
      first = last + 1
    }
    // A publisher may need a worker for all of its three hours.
    add(length + .seconds(11_000), .signal(SIGTERM, program: "worker0"))
  }

  /// Adds publishers with a spool, usually a restart of the broker, and programs that flush the spool.
  private mutating func addSpool() {
    addQueue()
    var first = 0
    for number in 0..<random.pick([1, 3, 6]) {
      let last = first + random.pick([1, 1, 10, 100]) - 1
      let tasks = Story.Tasks(first: first, last: last, behaviour: TaskBehaviour())
      let start = random.roll(0.5) ? nextEventTime() : burstTimes[0] + nextDuration(0.001, 1)
      let arguments = ["publish", "--lines", "-q", "q", "--spool"]
      addProgram("publisher\(number)", at: start, arguments: arguments, input: tasks)
      first = last + 1
    }
    let outage = nextDuration(1, 100)
    if random.roll(0.8) { add(burstTimes[0], .restart(outage)) }
    for number in 0..<random.pick([1, 1, 2]) {
      let start = random.roll(0.3) ? nextEventTime() : burstTimes[0] + outage + nextDuration(0.001, 1)
      addProgram("flush\(number)", at: start, arguments: ["publish", "--flush-spool"])
      // This cut is timed to hit the flush while it publishes.
      if hasStartupFaults {
        add(start + nextTimeToPublish(), .cutConnections("flush\(number)", noticedAfter: .zero))
      }
    }
    if random.roll(0.5) { addDrainingWorker(at: nextEventTime()) }
  }

  // MARK: Waits

  /// Adds tasks, workers that pass them through retry queues and from queue to queue, and runs of `workq wait`.
  ///
  /// A wait counts more than twice a second, so each is limited to a few minutes.
  private mutating func addQueueWaiters() {
    let secondQueueOptions: [String] = random.pick([[], [], ["--also", "r"], ["--then", "r"]])
    if !secondQueueOptions.isEmpty { queues.append("r") }
    for queue in queues { addQueue(queue) }
    // The work begins near a burst, so that faults coincide with it.
    let start = burstTimes[0]
    for (index, queue) in queues.enumerated() {
      var behaviour = makeBehaviour()
      behaviour.time = .seconds(0.001)...(.seconds(random.pick([0.01, 0.5, 3, 20])))
      // The last task is the one that a count can miss, so most stories have few tasks.
      let tasks = Story.Tasks(
        first: 30 * index, last: 30 * index + random.pick([0, 0, 2, 9, 29]), behaviour: behaviour)
      if index == 0 || random.roll(0.5) { add(start, .tasks(tasks, queue: queue)) }
    }
    for number in 0..<random.pick([1, 1, 2]) {
      addAwaitedWorker("worker\(number)", near: start, queueOptions: ["-q", "q"] + secondQueueOptions)
    }
    if secondQueueOptions.first == "--then" {
      addAwaitedWorker("next", near: start, queueOptions: ["-q", "r"])
    }
    if random.roll(0.3) { addReaders(near: start) }
    for number in 0..<random.pick([1, 2, 3]) {
      var time = start + nextDuration(0.001, 30)
      if random.roll(0.25) {
        addProgram("retry\(number)", at: time, arguments: ["retry", "q"])
        if random.roll(0.7) { time = time + nextDuration(0.001, 2) } else { time = start }
      }
      addQueueWaiter("wait\(number)", at: time)
    }
  }

  /// Adds readers that hold tasks shortly after these have arrived at `start`, some for longer than a drain waits.
  private mutating func addReaders(near start: Time) {
    for number in 0..<random.pick([1, 1, 3]) {
      let time = start + nextDuration(0.001, 5)
      let queue = random.pick(queues)
      if random.roll(0.3) {
        addProgram("reader\(number)", at: time, arguments: ["peek", queue, "-c", "all"])
      } else {
        add(time, .read(random.pick([1, 30]), queue: queue, nextDuration(0.1, 60)))
      }
    }
  }

  /// Adds a worker that runs from the beginning, or starts shortly after its tasks have arrived at `start`.
  private mutating func addAwaitedWorker(_ name: String, near start: Time, queueOptions: [String]) {
    var worker = ["work"] + queueOptions + ["-j", "\(random.pick([1, 5]))"]
    worker += ["--max-attempts", "\(random.pick([1, 2, 3]))"]
    // A wait finds the retry queues of these delays only in the registry.
    if random.roll(0.8) { worker += ["--retry-delay", random.pick(["0.1s", "1s", "3s", "45s"])] }
    if !worker.contains("--then") {
      worker += random.pick([
        [], [], ["--batch", "10", "--batch-wait", random.pick(["0.1s", "5s"])], ["--resident"],
      ])
    }
    let limit: [String] = random.pick([[], [], [], ["--drain"], ["--count", "\(random.pick([1, 3]))"]])
    if random.roll(0.05) { worker.append("--no-control") }
    let startsLate = !limit.isEmpty || random.roll(0.3)
    let time = startsLate ? start + nextDuration(0.001, 10) : .zero
    add(time, .run(name, isService: true, arguments: worker + limit + ["--", "true"], input: nil))
    if random.roll(0.15) {
      add(start + nextDuration(0.1, 30), .kill(name, withinCalls: random.nextInt(below: 30)))
    }
    add(start + (random.roll(0.15) ? nextDuration(0.1, 30) : .seconds(400)), .signal(SIGTERM, program: name))
  }

  private mutating func addQueueWaiter(_ name: String, at time: Time) {
    let arguments = ["wait"] + (random.roll(0.5) ? queues : queues.reversed())
    if random.roll(0.5) {
      addProgram(name, at: time, arguments: arguments + ["--timeout", random.pick(["5s", "60s", "200s"])])
    } else {
      addProgram(name, at: time, arguments: arguments)
      add(time + .seconds(200), .signal(SIGTERM, program: name))
    }
  }

  // MARK: Workers

  /// Adds a worker with `--retry-by broker`, whose queue delays the retries itself.
  private mutating func addRetriesByBroker() {
    story.conditions.version = "4.3.6"
    addProgram("declare", at: .zero, arguments: ["declare", "q", "--type", "quorum", "--retry-delay", "2s"])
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

  /// Adds a worker that leaves retries to the broker, simulates its work, or has one limit.
  private mutating func addSpecialWorker() {
    if random.roll(0.3) {
      addRetriesByBroker()
      return
    }
    addQueue()
    var worker = ["work", "-q", "q"]
    let concurrency = random.pick([1, 2, 10])
    if concurrency > 1 { worker += ["-j", "\(concurrency)"] }
    let simulatesWork = random.roll(0.4)
    if simulatesWork {
      worker += random.roll(0.5) ? ["--fake"] : ["--dot", "1"]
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
    if random.roll(0.3) { addReaders(near: start) }
    // A worker with `--drain` would exit if it started before the tasks are there.
    let workerStart = worker.contains("--drain") ? start + .seconds(0.1) : .zero
    if !simulatesWork { worker += ["--", "true"] }
    add(workerStart, .run("worker", isService: true, arguments: worker, input: nil))
    addStopSignal()
  }
}
