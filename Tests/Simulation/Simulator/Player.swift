import CSimulation
import Glibc

/// Plays a story: the programs run, the faults happen, and in the end another worker does what is left.
final class Player {
  /// How long programs may take after the last event; then they get SIGTERM, or are stuck.
  private static let (maxTimeBeforeStop, maxTimeToExit) = (Time.seconds(4 * 3600), Time.seconds(40 * 86_400))

  let story: Story
  let world: World
  let ledger: Ledger
  let broker: Broker
  let commands: SimulatedCommands
  private let directory: String
  /// All programs that ran, in the order of their starts.
  private(set) var programs: [ProgramRun] = []
  /// Number of services that start again soon.
  private var pendingRestartCount = 0
  /// Whether faults are over.
  private(set) var isCleaningUp = false
  /// Whether something has happened that excuses repeated tasks and failed programs.
  var hasFaults: Bool
  /// Called when the story's programs have ended.
  var beforeCleanUp: (Player) -> Void = { _ in }
  /// Called when a program has started, and when it has ended.
  var onStart: (ProgramRun) -> Void = { _ in }
  var onExit: (ProgramRun) -> Void = { _ in }

  /// A program, and what the story says of it.
  final class ProgramRun {
    let program: Program
    let action: Story.Action
    var signalCount = 0
    /// When it got the first one.
    var firstSignalTime = Time.never
    /// What its queue had when it started, if it looks at one or moves its tasks.
    var source: SourceQueue?
    init(_ program: Program, _ action: Story.Action) { (self.program, self.action) = (program, action) }

    var isWorker: Bool { program.arguments.first == "work" }
    /// Whether its exit code depends on its tasks, and whether it ends although there are none.
    var isBounded: Bool { program.has("--count") || exitsByItself }
    var exitsByItself: Bool { !isWorker || program.has("--drain", "--idle-timeout", "--max-time") }
  }

  /// `directory` is for files that programs leave.
  init(_ story: Story, on machine: OpaquePointer, in directory: String, printLine: ((String) -> Void)? = nil)
  {
    (self.story, self.directory) = (story, directory)
    world = World(machine)
    world.printLine = printLine
    ledger = Ledger(world)
    broker = Broker(story.conditions, seed: story.seed, world, ledger)
    commands = SimulatedCommands(world, ledger, seed: story.seed)
    hasFaults = story.events.contains { $0.action.isFault } || broker.isSlow
    world.afterTurn = { [unowned self] in serveRequests($0) }
  }

  // MARK: Playing

  func play() {
    machine_clear_directory(directory)
    let checks = Checks(self)
    for event in story.events { world.schedule(at: event.time) { [self] in perform(event.action) } }
    let end = story.events.reduce(.zero) { max($0, $1.time) }
    checks.scheduleIdleCheck()
    world.run(until: end + Self.maxTimeBeforeStop) { [self] in world.now > end && hasEnded }
    for run in programs where !run.program.hasEnded && !run.exitsByItself { signal(run, SIGTERM) }
    waitForExits()
    beforeCleanUp(self)
    cleanUp()
    // A lost connection explains repeated tasks only once the broker has noticed the loss, which may be after the last exit.
    world.run(until: world.now + Self.maxTimeBeforeStop) { [self] in
      !broker.connections.contains(where: \.isOpenAtBroker)
    }
    checks.finish()
  }

  /// Whether no program runs, or starts again soon.
  private var hasEnded: Bool { world.programs.isEmpty && pendingRestartCount == 0 }

  private func waitForExits() {
    world.run(until: world.now + Self.maxTimeToExit) { [self] in hasEnded }
    for program in world.programs {
      // Tasks that always fail are tried until somebody repairs what they need.
      let isPatient =
        !program.arguments.contains("--drain") || program.arguments.contains("--wait-for-retries")
      if !program.arguments.contains("--pause-after") || !isPatient {
        world.reportViolation("\(program.name) does not end")
      }
      program.kill()
    }
  }

  /// Lets another publisher and another worker do the rest, without faults.
  private func cleanUp() {
    isCleaningUp = true
    broker.recover()
    if programs.contains(where: { $0.program.has("--spool") }) {
      perform(.run("flush", isService: false, arguments: ["publish", "--flush-spool"], input: nil))
      waitForExits()
      if let flush = programs.last?.program, flush.waitStatus != 0 {
        world.reportViolation(
          "what is stored cannot be sent: \(String(decoding: flush.errorOutput, as: UTF8.self))")
      }
    }
    let names = workQueues
    guard let first = names.first, programs.contains(where: \.isWorker) else { return }
    for turn in 1...20 where hasRemainingTasks {
      world.log("what is left is done now")
      let others = names.dropFirst().flatMap { ["--also", $0] }
      let arguments =
        ["work", "-q", first] + others + [
          "-j", "5", "--drain", "--wait-for-retries", "--quiet", "--", "true",
        ]
      perform(.run("cleaner\(turn)", isService: true, arguments: arguments, input: nil))
      waitForExits()
      // A retry that another worker has scheduled, or an answer that came late.
      if hasRemainingTasks { world.run(until: world.now + .seconds(3600)) }
    }
    if hasRemainingTasks { world.reportViolation("tasks are left") }
  }

  private var hasRemainingTasks: Bool {
    broker.queuesInOrder.contains {
      !$0.name.hasSuffix(".failed") && $0.name != "next" && $0.owner == nil && !$0.isDrained
    }
  }

  /// Those that the story names.
  var workQueues: [String] {
    var names: [String] = []
    for event in story.events {
      let name: String? =
        switch event.action {
        case .queue(let name, _), .tasks(_, let name): name
        case .run(_, _, let arguments, _): arguments.firstIndex(of: "-q").map { arguments[$0 + 1] }
        default: nil
        }
      if let name, !names.contains(name), name != "next" { names.append(name) }
    }
    return names
  }

  /// Passes on what a program has asked for and written.
  private func serveRequests(_ program: Program) {
    var request = request()
    while program_next_request(program.pointer, &request) {
      switch request.kind {
      case REQUEST_CONNECT: broker.connect(program, request)
      case REQUEST_START: commands.start(request, for: program)
      default: commands.signal(request)
      }
    }
    broker.readAll()
    commands.readAll()
  }

  // MARK: Events

  private func start(_ name: String, _ action: Story.Action) {
    guard case .run(_, let isService, var arguments, let input) = action else { return }
    let tasks = input.map { tasks in
      (tasks.first...tasks.last).map { "\($0) \(tasks.behaviour.description)\n" }.joined()
    }
    // Files are real, and only this directory is emptied.
    arguments = arguments.filter { !$0.isEmpty }.map { $0.hasPrefix("/") ? directory + $0 : $0 }
    let environment = [
      "WORKQ_URL": "amqp://guest:guest@127.0.0.1", "HOME": directory, "TMPDIR": directory,
      "PATH": "/usr/bin:/bin",
    ]
    let seed = story.seed &* 1000 &+ UInt64(programs.count)
    guard
      let program = Program(
        name, arguments, environment: environment, input: Array((tasks ?? "").utf8), seed: seed, in: world)
    else { return world.reportViolation("no program can be started") }
    program.mayMeetSilence = story.events.contains { if case .silence = $0.action { true } else { false } }
    let run = ProgramRun(program, action)
    run.source = SourceQueue(of: program, in: broker)
    programs.append(run)
    onStart(run)
    ledger.requeuesFailures = ledger.requeuesFailures || arguments.contains("requeue")
    program.onExit = { [self] in
      broker.readAll()
      commands.abandonCommands(of: program)
      onExit(run)
      guard program.waitStatus & 0x7f == SIGKILL else { return }
      hasFaults = true
      // Nobody has asked it to stop.
      guard isService, run.signalCount == 0 else { return }
      // As systemd does.
      let deaths = programs.count { $0.program.name == name && $0.program.waitStatus & 0x7f == SIGKILL }
      guard deaths < 100 else { return world.reportViolation("\(name) has died \(deaths) times") }
      pendingRestartCount += 1
      world.schedule(after: .seconds(1)) { [self] in
        pendingRestartCount -= 1
        start(name, action)
      }
    }
  }

  private func running(_ name: String) -> ProgramRun? {
    programs.last { $0.program.name == name && !$0.program.hasEnded }
  }

  private func signal(_ run: ProgramRun, _ number: Int32) {
    run.signalCount += 1
    run.firstSignalTime = min(run.firstSignalTime, world.now)
    // The second one ends its tasks, which run again.
    if run.signalCount > 1 { hasFaults = true }
    run.program.signal(number)
  }

  private func perform(_ action: Story.Action) {
    if case .queue(let name, let type) = action {
      if broker.queues[name] == nil { broker.create(name, ["x-queue-type": type]) }
      return
    }
    if !isCleaningUp { world.log("* \(action.description)") }
    switch action {
    case .queue: break
    case .run(let name, _, _, _): start(name, action)
    case .tasks(let tasks, let name):
      guard let queue = broker.queues[name] else { return }
      for id in tasks.first...tasks.last {
        let body = Array("\(id) \(tasks.behaviour.description)".utf8)
        let properties = Properties(messageID: "id-\(id)")
        queue.add(QueuedMessage(body, properties, routingKey: name, ledger.registerTask(withBody: body)))
      }
    case .areDone(let tasks, let maxSuccesses):
      for id in tasks {
        let (successCount, copies) = (ledger.tasks[id]?.successCount ?? 0, ledger.tasks[id]?.copyCount ?? 0)
        guard !(1...maxSuccesses).contains(successCount) || copies > 0 else { continue }
        world.reportViolation("task \(id) was done \(successCount) times, and \(copies) queues have it")
      }
    case .holdsUnpublishable(let id, let name, let runCount):
      checkHold(ofTask: id, by: name, expectedRunCount: runCount)
    case .signal(let number, let name): if let run = running(name) { signal(run, number) }
    case .kill(let name, withinCalls: 0): running(name)?.program.kill()
    case .kill(let name, let calls):
      if let run = running(name) { program_die_after(run.program.pointer, UInt64(calls)) }
    case .cutConnections(let name, let time):
      for connection in connections(of: name) { connection.cut(noticedAfter: time) }
    case .silence(let name, let time):
      for connection in connections(of: name) {
        connection.isSilent = true
        world.schedule(after: time) { connection.end("was silent") }
      }
    case .restart(let time): broker.restart(after: time)
    case .alarm(let time):
      guard !broker.hasAlarm else { return }
      broker.setAlarm(true)
      world.schedule(after: time) { [broker] in if broker.hasAlarm { broker.setAlarm(false) } }
    case .limitMessageSize(let bytes, let duration):
      broker.maxMessageSize = bytes
      world.schedule(after: duration) { [broker] in broker.maxMessageSize = nil }
    case .deleteQueue(let name): if let queue = broker.queues[name] { broker.delete(queue) }
    case .moveQueue(let name): broker.queues[name]?.cancelConsumers()
    case .stopQueue(let name, let time):
      if let queue = broker.queues[name] { broker.stopQueue(queue, for: time) }
    case .muteQueue(let name, let time): broker.queues[name]?.unresponsiveUntil = world.now + time
    case .breakQueue(let name, let time): broker.queues[name]?.brokenUntil = world.now + time
    case .forgetConsumers(let name): broker.queues[name]?.forgetConsumers()
    case .closeChannel(let name):
      let channels = connections(of: name).flatMap(\.openChannels).filter { !$0.unacked.isEmpty }
      channels.first?.close(
        406,
        "PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout value used: 1800000 ms. "
          + "This timeout value can be configured")
    case .borrow(let count, let name, let time): broker.queues[name]?.borrow(count, for: time)
    case .refuseCommands(let count, let name):
      if let run = running(name) { program_refuse_commands(run.program.pointer, Int32(count)) }
    }
  }

  /// Checks that a worker holds a task whose copy the broker has refused, and that the worker has reported this.
  private func checkHold(ofTask id: Int, by name: String, expectedRunCount: Int) {
    let deliveries = connections(of: name).flatMap(\.openChannels).flatMap(\.unacked)
    guard let program = running(name)?.program,
      let delivery = deliveries.first(where: { $0.message.task?.id == id }), delivery.isUnpublishable
    else { return world.reportViolation("\(name) does not hold task \(id) as unpublishable") }
    if !String(decoding: program.errorOutput, as: UTF8.self).contains("cannot retry or park task") {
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
