import CSimulation
import Glibc

/// Plays one story: it starts the programs, injects the faults, has the remaining tasks done, and runs the checks.
final class Player {
  /// How long after the last event the workers that do not exit by themselves get SIGTERM.
  private static let maxTimeBeforeStop = Time.seconds(4 * 3600)
  /// How long a program may then take to exit before it is reported as stuck.
  private static let maxTimeToExit = Time.seconds(40 * 86_400)
  /// A service that is killed this often is reported, and is not restarted.
  private static let maxServiceDeaths = 100
  private static let maxCleanUpWorkers = 20
  private static let maxSlowFlushes: Int = 3

  let story: Story
  let world: World
  let ledger: Ledger
  let broker: Broker
  let commands: SimulatedCommands
  private let directory: String
  /// All programs that ran, in the order of their starts.
  private(set) var programs: [ProgramRun] = []
  /// The number of killed services that are about to be restarted.
  private var pendingRestartCount = 0
  /// Whether the story is over, and only the remaining tasks are being done.
  private(set) var isCleaningUp = false
  /// Whether something has happened that excuses repeated tasks and failed programs.
  var hasFaults: Bool
  /// Called when the story's own programs have ended.
  var beforeCleanUp: (Player) -> Void = { _ in }
  var onStart: (ProgramRun) -> Void = { _ in }
  var onExit: (ProgramRun) -> Void = { _ in }

  /// A program, together with what the story has done to it.
  final class ProgramRun {
    let program: Program
    /// The tasks on the program's stdin.
    let input: Story.Tasks?
    var signalCount = 0
    var firstSignalTime = Time.never
    /// The state of the queue that the program browses or moves tasks from, at the program's start.
    var source: SourceQueue?
    /// The exit codes that the broker's state at a worker's exit allows, unless tasks have failed for good.
    var exitCodesWithoutFailures: Set<Int32> = [ExitCode.ok]

    init(_ program: Program, input: Story.Tasks?) {
      self.program = program
      self.input = input
    }

    var isWorker: Bool { program.isWorker }
    /// Whether the program has a limit, so that its exit code depends on the results of its tasks.
    var isBounded: Bool { program.has("--count") || exitsByItself }
    /// Whether the program exits without a signal even if no more tasks arrive.
    var exitsByItself: Bool {
      if program.subcommand == "wait" { return program.has("--timeout") }
      return !isWorker || program.has("--drain", "--idle-timeout", "--max-time")
    }
  }

  /// Creates a player whose programs keep their files in `directory`, and whose trace goes to `printLine`.
  init(_ story: Story, on machine: OpaquePointer, in directory: String, printLine: ((String) -> Void)? = nil)
  {
    self.story = story
    self.directory = directory
    world = World(machine)
    world.printLine = printLine
    ledger = Ledger(world)
    broker = Broker(story.conditions, seed: story.seed, world: world, ledger: ledger)
    commands = SimulatedCommands(world: world, ledger: ledger, seed: story.seed)
    hasFaults = story.hasFaultEvents || broker.isSlow
    world.afterTurn = { [unowned self] in serveRequests(of: $0) }
  }

  // MARK: Playing

  func play() {
    machine_clear_directory(directory)
    let checks = Checks(self)
    for event in story.events { world.schedule(at: event.time) { [self] in perform(event.action) } }
    let lastEventTime = story.events.reduce(Time.zero) { max($0, $1.time) }
    checks.scheduleIdleCheck()
    world.run(until: lastEventTime + Self.maxTimeBeforeStop) { [self] in
      world.now > lastEventTime && haveProgramsEnded
    }
    for run in programs where !run.program.hasEnded && !run.exitsByItself { send(SIGTERM, to: run) }
    waitForExits()
    beforeCleanUp(self)
    cleanUp()
    // A lost connection explains repeated tasks only once the broker has noticed the loss, which may be after the last
    // program has exited. The story `cut-caller` shows this.
    world.run(until: world.now + Self.maxTimeBeforeStop) { [self] in
      !broker.connections.contains(where: \.isOpenAtBroker)
    }
    checks.finish()
  }

  /// Whether no program is running or about to be restarted.
  private var haveProgramsEnded: Bool { world.programs.isEmpty && pendingRestartCount == 0 }

  /// Runs the world until all programs have ended, and reports and kills the programs that do not end.
  private func waitForExits() {
    world.run(until: world.now + Self.maxTimeToExit) { [self] in haveProgramsEnded }
    for program in world.programs {
      // With `--pause-after`, a worker keeps trying tasks that always fail until somebody repairs what they need.
      let waitsForRetries = !program.has("--drain") || program.has("--wait-for-retries")
      let mayRunForever = program.has("--pause-after") && waitsForRetries
      if !mayRunForever { world.reportViolation("\(program.name) does not end") }
      program.kill()
    }
  }

  /// Ends all faults, and lets new programs flush the spool and do the remaining tasks.
  private func cleanUp() {
    isCleaningUp = true
    broker.recover()
    if programs.contains(where: { $0.program.has("--spool") }) { flushSpool() }
    let names = workQueues
    guard let first = names.first, programs.contains(where: \.isWorker) else { return }
    var arguments = ["work", "-q", first]
    for name in names.dropFirst() { arguments += ["--also", name] }
    arguments += ["-j", "5", "--drain", "--wait-for-retries", "--quiet", "--", "true"]
    for number in 1...Self.maxCleanUpWorkers where hasRemainingTasks {
      world.log("what is left is done now")
      perform(.run("cleaner\(number)", isService: true, arguments: arguments, input: nil))
      waitForExits()
      // What remains may be a retry that another worker has scheduled, or a reply that came late.
      if hasRemainingTasks { world.run(until: world.now + .seconds(3600)) }
    }
    if hasRemainingTasks { world.reportViolation("tasks are left") }
  }

  /// Flushes the spool, and tries again, as cron would, if the broker is so slow that a request may time out.
  private func flushSpool() {
    for _ in 0..<(broker.isSlow ? Self.maxSlowFlushes : 1) {
      perform(.run("flush", isService: false, arguments: ["publish", "--flush-spool"], input: nil))
      waitForExits()
      if programs.last?.program.hasSucceeded == true { return }
    }
    world.reportViolation("what is stored cannot be sent: \(programs.last?.program.errorText ?? "")")
  }

  /// Whether a task is left in any queue other than a failed queue, the queue of `--then` and an exclusive queue.
  private var hasRemainingTasks: Bool {
    broker.queuesInOrder.contains {
      !$0.name.hasSuffix(".failed") && $0.name != Program.outputQueue && $0.owner == nil && !$0.isDrained
    }
  }

  /// The names of the work queues that the story's events mention.
  private var workQueues: [String] {
    var names: [String] = []
    for event in story.events {
      let name: String? =
        switch event.action {
        case .queue(let name, _), .tasks(_, let name): name
        case .run(_, _, let arguments, _): arguments.firstIndex(of: "-q").map { arguments[$0 + 1] }
        default: nil
        }
      if let name, !names.contains(name), name != Program.outputQueue { names.append(name) }
    }
    return names
  }

  /// Passes a program's requests, and the bytes that it has written, to the models of the broker and the commands.
  private func serveRequests(of program: Program) {
    var request = request()
    while program_next_request(program.pointer, &request) {
      switch request.kind {
      case REQUEST_CONNECT: broker.connect(program, request: request)
      case REQUEST_START: commands.start(request, for: program)
      default: commands.signal(request)
      }
    }
    broker.readAll()
    commands.readAll()
  }

  // MARK: Events

  /// Performs a `run` action.
  private func start(_ action: Story.Action) {
    guard case .run(let name, let isService, let storyArguments, let input) = action else { return }
    let inputText = input.map { tasks in tasks.ids.map { "\(tasks.body(of: $0))\n" }.joined() } ?? ""
    // Files are real, so absolute paths are moved into the directory that is emptied for each story.
    let arguments = storyArguments.filter { !$0.isEmpty }.map { $0.hasPrefix("/") ? directory + $0 : $0 }
    var environment = [
      "WORKQ_URL": "amqp://guest:guest@127.0.0.1", "HOME": directory, "TMPDIR": directory,
      "PATH": "/usr/bin:/bin", "STATE_DIRECTORY": "\(directory)/.local/state/workq",
    ]
    if story.conditions.createsClassicQueues { environment["WORKQ_QUEUE_TYPE"] = "classic" }
    let seed = story.seed &* 1000 &+ UInt64(programs.count)
    let program = Program(
      name: name, arguments: arguments, environment: environment, input: Array(inputText.utf8), seed: seed,
      in: world)
    guard let program else {
      world.reportViolation("no program can be started")
      return
    }
    program.mayMeetSilence = story.events.contains { if case .silence = $0.action { true } else { false } }
    let run = ProgramRun(program, input: input)
    run.source = SourceQueue(of: program, in: broker)
    programs.append(run)
    onStart(run)
    if arguments.contains("requeue") { ledger.requeuesFailures = true }
    program.onExit = { [self] in
      broker.readAll()
      commands.abandonCommands(of: program)
      onExit(run)
      guard program.wasKilled else { return }
      hasFaults = true
      if isService, run.signalCount == 0 { scheduleRestart(of: name, with: action) }
    }
  }

  /// Restarts a service that was killed without having been asked to stop, after a second, as systemd would.
  private func scheduleRestart(of name: String, with action: Story.Action) {
    let deathCount = programs.count { $0.program.name == name && $0.program.wasKilled }
    guard deathCount < Self.maxServiceDeaths else {
      world.reportViolation("\(name) has died \(deathCount) times")
      return
    }
    pendingRestartCount += 1
    world.schedule(after: .seconds(1)) { [self] in
      pendingRestartCount -= 1
      start(action)
    }
  }

  /// Returns the latest running program with this name.
  private func running(_ name: String) -> ProgramRun? {
    programs.last { $0.program.name == name && !$0.program.hasEnded }
  }

  private func send(_ signal: Int32, to run: ProgramRun) {
    run.signalCount += 1
    run.firstSignalTime = min(run.firstSignalTime, world.now)
    // A second signal makes a worker stop its running tasks, which then run again.
    if run.signalCount > 1 { hasFaults = true }
    run.program.signal(signal)
  }

  private func perform(_ action: Story.Action) {
    if case .queue(let name, let type) = action {
      if broker.queues[name] == nil { broker.create(name, arguments: broker.arguments(ofType: type)) }
      return
    }
    if !isCleaningUp { world.log("* \(action.description)") }
    switch action {
    case .queue: break
    case .run: start(action)
    case .tasks(let tasks, let name): publish(tasks, to: name)
    case .areDone(let ids, let maxSuccesses):
      for id in ids { checkDone(task: id, maxSuccesses: maxSuccesses) }
    case .haveStarted(let ids, let runCount, let isUpperBound):
      for id in ids {
        let actualCount = ledger.tasks[id]?.runs.count ?? 0
        if isUpperBound, actualCount < runCount { continue }
        check(actualCount, equals: runCount, as: "the runs of task \(id)")
      }
    case .hasMessages(let name, let count):
      let actualCount = broker.queues[name].map { $0.ready.count + $0.unacked.count } ?? 0
      check(actualCount, equals: count, as: "the tasks in \(name)")
    case .hasSaid(let name, let text, let isExpected):
      checkOutput(of: name, for: text, isExpected: isExpected)
    case .holdsUnpublishable(let id, let name, let runCount):
      checkHold(ofTask: id, by: name, expectedRunCount: runCount)
    case .hasExited(let name, let code): checkExit(of: name, expectedCode: code)
    case .signal(let number, let name): if let run = running(name) { send(number, to: run) }
    case .kill(let name, withinCalls: 0): running(name)?.program.kill()
    case .kill(let name, let calls):
      if let run = running(name) { program_die_after(run.program.pointer, UInt64(calls)) }
    case .cutConnections(let name, let time):
      for connection in connections(of: name) { connection.cut(noticedAfter: time) }
    case .silence(let name, let time):
      for connection in connections(of: name) {
        connection.isSilent = true
        world.schedule(after: time) { connection.end(reason: "was silent") }
      }
    case .restart(let time): broker.restart(after: time)
    case .alarm(let time):
      guard !broker.hasAlarm else { return }
      broker.setAlarm(true)
      world.schedule(after: time) { [broker] in if broker.hasAlarm { broker.setAlarm(false) } }
    case .limitMessageSize(let bytes, let duration):
      broker.maxMessageSize = bytes
      world.schedule(after: duration) { [broker] in broker.maxMessageSize = nil }
    case .limitDeliveries(let name, let limit): broker.deliveryLimits[name] = limit
    case .limitLength(let name, let limit, let duration):
      broker.lengthLimits[name] = limit
      broker.queues[name]?.dropOverflow()
      world.schedule(after: duration) { [broker] in broker.lengthLimits[name] = nil }
    case .deleteQueue(let name): if let queue = broker.queues[name] { broker.delete(queue) }
    case .moveQueue(let name): broker.queues[name]?.cancelConsumers()
    case .stopQueue(let name, let time):
      if let queue = broker.queues[name] { broker.stopQueue(queue, for: time) }
    case .muteQueue(let name, let time): broker.queues[name]?.unresponsiveUntil = world.now + time
    case .breakQueue(let name, let time): broker.queues[name]?.brokenUntil = world.now + time
    case .forgetConsumers(let name): broker.queues[name]?.forgetConsumers()
    case .closeChannel(let name):
      let channels = connections(of: name).flatMap(\.openChannels).filter { !$0.outstanding.isEmpty }
      let text =
        "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 1800000 ms. "
        + "This timeout value can be configured"
      channels.first?.close(BrokerError(.preconditionFailed, text))
    case .borrow(let count, let name, let time): broker.queues[name]?.borrow(count, for: time)
    case .read(let count, let name, let time): broker.queues[name]?.read(count, for: time)
    case .refuseCommands(let count, let name):
      if let run = running(name) { program_refuse_commands(run.program.pointer, Int32(count)) }
    }
  }

  /// Enqueues tasks as another client would publish them, with an id, and with a timestamp if they are stamped.
  private func publish(_ tasks: Story.Tasks, to name: String) {
    guard let queue = broker.queues[name] else { return }
    for id in tasks.ids {
      let body = Array(tasks.body(of: id).utf8)
      let task = ledger.registerTask(withBody: body)
      task?.storyPublishCount += 1
      let properties = Properties(messageID: "id-\(id)", isStamped: tasks.areStamped)
      queue.add(QueuedMessage(body: body, properties: properties, routingKey: name, task: task))
    }
  }

  private func checkDone(task id: Int, maxSuccesses: Int) {
    let successCount = ledger.tasks[id]?.successCount ?? 0
    let copyCount = ledger.tasks[id]?.copyCount ?? 0
    if !(1...maxSuccesses).contains(successCount) || copyCount > 0 {
      world.reportViolation("task \(id) was done \(successCount) times, and \(copyCount) queues have it")
    }
  }

  private func check(_ count: Int, equals expectedCount: Int, as subject: String) {
    if count != expectedCount { world.reportViolation("\(subject) are \(count) instead of \(expectedCount)") }
  }

  private func checkOutput(of name: String, for text: String, isExpected: Bool) {
    let program = programs.last { $0.program.name == name }?.program
    let output = program.map { String(decoding: $0.output + $0.errorOutput, as: UTF8.self) }
    if output?.contains(text) != isExpected {
      world.reportViolation("\(name) has \(isExpected ? "not " : "")said '\(text)'")
    }
  }

  private func checkExit(of name: String, expectedCode: Int32) {
    guard let program = programs.last(where: { $0.program.name == name })?.program, program.hasEnded else {
      world.reportViolation("\(name) has not ended")
      return
    }
    if program.exitCode != expectedCode {
      world.reportViolation("\(name) has ended with \(program.exitCode) instead of \(expectedCode)")
    }
  }

  /// Checks that a worker holds a task whose copy the broker has refused, and that the worker has reported this.
  private func checkHold(ofTask id: Int, by name: String, expectedRunCount: Int) {
    let deliveries = connections(of: name).flatMap(\.openChannels).flatMap(\.outstanding)
    guard let program = running(name)?.program,
      let delivery = deliveries.first(where: { $0.message.task?.id == id }), delivery.isUnpublishable
    else {
      world.reportViolation("\(name) does not hold task \(id) as unpublishable")
      return
    }
    if !program.errorText.contains("cannot retry or park task") {
      world.reportViolation("\(name) holds task \(id), and has not reported why")
    }
    let runCount = ledger.tasks[id]?.runs.count ?? 0
    if runCount != expectedRunCount {
      world.reportViolation("task \(id) has run \(runCount) times instead of \(expectedRunCount)")
    }
  }

  private func connections(of name: String) -> [BrokerConnection] {
    broker.openConnections.filter { $0.program.name == name }
  }
}
