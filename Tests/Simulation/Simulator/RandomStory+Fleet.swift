import Glibc

/// The random stories of several workers whose long tasks meet outages, so that the workers claim and keep tasks.
extension RandomStory {
  /// The time from which the workers expect long tasks, and all tasks of the story are running.
  private static let settledTime: Time = .seconds(35)

  mutating func addFleet() {
    if random.roll(0.2) { queues.append("r") }
    for queue in queues + ["outputs"] { add(.zero, .queue(queue, type: random.pick(Self.queueTypes))) }
    let names = (0..<random.pick([2, 3, 4])).map { "worker\($0)" }
    let options = makeFleetOptions()
    for name in names {
      let limit: [String] =
        random.roll(0.1) ? random.pick([["--count", "2"], ["--no-control"], ["--grace", "1s"]]) : []
      add(
        .zero,
        .run(name, isService: true, arguments: ["work"] + options + limit + ["--", "true"], input: nil))
      add(random.roll(0.2) ? nextFleetTime() : .seconds(400), .signal(SIGTERM, program: name))
    }
    addFleetTasks()
    for _ in 0...random.nextInt(below: 4) { addOutage(of: names) }
    if random.roll(0.3) {
      let request = random.pick([
        ["pause", "q", "--", "sleep", "5"], ["cancel", "q", "--id", "id-0"], ["ps", "q"],
      ])
      add(nextFleetTime(), .run(request[0], isService: false, arguments: request, input: nil))
    }
  }

  private mutating func nextFleetTime() -> Time { Self.settledTime + nextDuration(1, 100) }

  private mutating func makeFleetOptions() -> [String] {
    let queueOptions = queues.enumerated().flatMap { [$0.offset == 0 ? "-q" : "--also", $0.element] }
    let mode: [String] = random.pick([
      [], [], ["--then", "outputs"], ["--batch", "2", "--batch-wait", "0.1s"],
      ["--resident", "--window", "2"],
    ])
    let policy: [String] = random.pick([
      [], ["--max-attempts", "1"], ["--on-failure", "requeue"], ["--on-failure", "drop"],
    ])
    return queueOptions + ["-j", "\(random.pick([1, 1, 3]))"] + mode + policy
  }

  private mutating func addFleetTasks() {
    var behaviour = makeBehaviour()
    behaviour.time = .seconds(36)...(.seconds(150))
    let tasks = Story.Tasks(first: 0, last: random.pick([0, 2, 5]), behaviour: behaviour, areStamped: true)
    let queue = random.pick(queues)
    add(.seconds(1), .tasks(tasks, queue: queue))
    // Workers cannot tell these tasks from the first ones, and one run must not ack both.
    if random.roll(0.3) { add(nextDuration(1, 100), .tasks(tasks, queue: queue)) }
  }

  private mutating func addOutage(of names: [String]) {
    let time = nextFleetTime()
    switch random.nextInt(below: 8) {
    case 0, 1: add(time, .restart(nextDuration(0.1, 60)))
    case 2, 3: for name in names { add(time, .cutConnections(name, noticedAfter: .zero)) }
    case 4: add(time, .cutConnections(random.pick(names), noticedAfter: nextDuration(0.001, 10)))
    case 5: add(time, .moveQueue("q"))
    case 6: add(time, .alarm(nextDuration(1, 100)))
    default: add(time, .kill(random.pick(names), withinCalls: random.nextInt(below: 30)))
    }
  }
}
