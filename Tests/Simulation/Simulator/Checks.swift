import Glibc

/// What must hold in each story.
///
/// 1. No task that a queue or `publish` has accepted vanishes.
/// 2. None runs more often than the faults explain.
/// 3. Nothing waits for ever, and nothing is busy without need.
/// 4. Each program ends with its documented exit code.
/// 5. The last line of a worker has the right figures.
/// 6. A worker does what its options say: see OptionChecks.swift.
/// 7. Who calls gets the right answers, who looks at tasks changes nothing, and so on: see the other files.
final class Checks {
  let player: Player
  var world: World { player.world }
  private var idleMinutes = 0

  init(_ player: Player) {
    self.player = player
    player.broker.settled = { [unowned self] in settled($0, $1) }
    player.broker.timedOut = { [unowned self] in timedOut($0) }
    player.began = { [unowned self] in watchTime(ofCaller: $0) }
    player.ended = { [unowned self] in ended($0) }
    player.commands.started = { [unowned self] in commandStarted(by: $0) }
    player.commands.asked = { [unowned self] in commandStopped(by: $0, after: $1) }
    player.commands.worked = { [unowned self] in commandWorked(for: $0, $1) }
  }

  // MARK: While it goes on

  /// A task that is done must not return to its queue.
  private func settled(_ delivery: Unacknowledged, _ end: DeliveryEnd) {
    if end == .acknowledged {
      if let program = delivery.consumer?.channel.link.program, program.arguments.contains("--no-ack"),
        let task = delivery.message.task, task.runs.last?.program === program || program.holdsTasks
      {
        task.owner = program
      }
      fakeEnded(delivery)
      acknowledged(delivery)
    } else if end == .dropped {
      checkDropped(delivery)
    }
    guard end == .returned || end == .rejected, let task = delivery.message.task else { return }
    // With another run, the one that has succeeded may be that of a copy.
    let runs = task.runs.filter { $0.began > delivery.since }
    guard let last = runs.last, !last.wasAsked, task.copies == 1, runs.allSatisfy({ $0.end == .succeeded })
    else { return }
    let wasInterrupted = delivery.queue.interrupted.map { $0 >= delivery.since } ?? false
    // One whose answer waits is not done.
    guard !wasInterrupted, !last.program.givesAnswers else { return task.mayRunAgain(since: world.now) }
    world.violated("task \(task.id) is done, and returns to its queue")
  }

  /// The broker takes back all tasks of a channel, because this one was there for too long.
  private func timedOut(_ delivery: Unacknowledged) {
    player.hasFaults = true
    guard let task = delivery.message.task, let program = delivery.consumer?.channel.link.program,
      !program.holdsTasks, task.habits.time.upperBound <= .seconds(600)
    else { return }
    world.violated("\(program.name) has held task \(task.id) for too long")
  }

  /// Looks each minute whether tasks wait although workers could run them.
  func watch() {
    world.after(.seconds(60)) { [self] in
      guard !player.isQuiet else { return }
      let workers = player.programs.filter { $0.isWorker && !$0.program.hasEnded && $0.signals == 0 }
      let arguments = workers.flatMap(\.program.arguments)
      let mayWait =
        arguments.contains { ["--pause-after", "--rate", "--count"].contains($0) } || player.broker.hasAlarm
        || player.programs.contains { $0.program.arguments.first == "pause" && !$0.program.hasEnded }
      let queues = player.broker.queuesInOrder.filter { queue in
        queue.hasLeader && workers.contains { $0.program.takesTasks(of: queue) }
      }
      // A worker holds an unpublishable task on purpose. `timedOut(_:)` checks that it does not hold the task for too long.
      let waiting = queues.reduce(0) { count, queue in
        count + queue.ready.count + queue.unacknowledged.values.count { !$0.isUnpublishable }
      }
      let isIdle = !workers.isEmpty && waiting > 0 && player.commands.runningTasks == 0 && !mayWait
      idleMinutes = isIdle ? idleMinutes + 1 : 0
      if idleMinutes == 20 { world.violated("\(waiting) tasks wait, and none runs for 20 minutes") }
      watch()
    }
  }

  // MARK: At the end

  func finish() {
    for run in player.programs {
      switch run.program.arguments.first {
      case "work": checkWorker(run)
      case "publish": checkPublisher(run)
      case "call": checkCaller(run)
      case "move", "retry", "peek", "failed": checkTool(run)
      default: break
      }
    }
    for task in player.ledger.inOrder {
      check(task)
      checkAttempts(of: task)
      checkPublications(of: task)
    }
  }

  private func check(_ task: TaskRecord) {
    if task.wasAccepted, task.successes == 0, task.copies == 0, task.excuse == nil, !mayBeLost(task) {
      world.violated("task \(task.id) is lost")
    }
    let deaths = player.programs.count { $0.program.status & 0x7f == SIGKILL }
    let most = max(1, task.publications) + task.hits + (player.hasFaults ? deaths : 0)
    if task.sureSuccesses > most {
      world.violated(
        "task \(task.id) was done \(task.sureSuccesses) times, and \(most - 1) repetitions are explained")
    }
    guard !player.story.events.contains(where: { $0.action.isFault }), !player.broker.isSlow else { return }
    // Up to 17 before it is parked, and some more if RabbitMQ 3.10 has changed the order of the tasks.
    if task.habits.kills, task.runs.count > 40 {
      world.violated("task \(task.id) has killed \(task.runs.count) workers")
    }
  }

  /// A worker with `--no-ack` loses what runs when it dies or gives up.
  private func mayBeLost(_ task: TaskRecord) -> Bool {
    guard let owner = task.owner else { return false }
    // While no copy can be published, the tasks of a worker that stops are lost.
    let mayBlock = player.story.events.contains { event in
      switch event.action {
      case .silence, .restart, .alarm, .stop: true
      default: false
      }
    }
    if mayBlock || player.broker.isSlow || owner.status & 0x7f != 0 { return true }
    // A resident command may have it, and not have begun it.
    guard let run = task.runs.last, run.program === owner else { return owner.arguments.contains("--grace") }
    return run.end == nil || run.end == .interrupted || run.wasAsked
  }

  private func number(before word: String, in text: Substring) -> Int {
    let words = text.split { " ,;".contains($0) }
    return zip(words, words.dropFirst()).first { $1 == word }.flatMap { Int($0.0) } ?? 0
  }

  private func checkWorker(_ run: Player.Run) {
    let program = run.program
    let errors = String(decoding: program.errors, as: UTF8.self)
    let signal = program.status & 0x7f
    guard signal == 0 else {
      if signal != SIGKILL, run.signals < 2 { world.violated("\(program.name) has died of signal \(signal)") }
      return
    }
    let summary = errors.split(separator: "\n").last { $0.contains("stopped after") }
    func figure(_ word: String) -> Int { summary.map { number(before: word, in: $0) } ?? 0 }
    let (done, parked) = (figure("done"), figure("parked"))
    var allowed: Set<Int32> =
      if player.hasFaults || program.arguments.contains("--max-time") {
        run.isBounded || program.has("--max-failures") ? [0, 1, 69, 75] : [0, 69, 75]
      } else {
        run.isBounded && parked + figure("dropped") > 0 || hasGivenUp(program) ? [1] : [0]
      }
    // Its queue must have been declared.
    if player.hasFaults, program.has("--retry-by") { allowed.insert(78) }
    if summary != nil || player.hasFaults || program.exitCode > 1, !program.givesUp,
      !allowed.contains(program.exitCode)
    {
      world.violated(
        "\(program.name) ends with \(program.exitCode): \(errors.split(separator: "\n").last ?? "")")
    }
    guard summary != nil else { return }
    let all = player.ledger.inOrder.reduce(0) { $0 + $1.parkings }
    if !player.hasFaults, parked > all {
      world.violated("\(program.name) says that \(parked) tasks are parked, and \(all) are")
    }
    let runs = player.ledger.inOrder.flatMap(\.runs).filter { $0.program === program }
    let most = runs.count { $0.end == .succeeded || $0.end == .interrupted }
    let least = runs.count { $0.end == .succeeded && !$0.wasAsked }
    if done > most || !player.hasFaults && done < least {
      world.violated("\(program.name) says that \(done) tasks are done, and \(least) are")
    }
    if !player.hasFaults, parked != program.parked {
      world.violated("\(program.name) says that \(parked) tasks are parked, and \(program.parked) are")
    }
  }
}
