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
    player.broker.onSettle = { [unowned self] in checkSettlement($0, $1) }
    player.broker.onConsumerTimeout = { [unowned self] in checkConsumerTimeout($0) }
    player.onStart = { [unowned self] in watchTime(ofCaller: $0) }
    player.onExit = { [unowned self] in checkExit($0) }
    player.commands.onStart = { [unowned self] in checkCommandStart(by: $0) }
    player.commands.onStopSignal = { [unowned self] in checkCommandStop(by: $0, after: $1) }
    player.commands.onWorkDone = { [unowned self] in checkRunTime(for: $0, $1) }
  }

  // MARK: While it goes on

  /// A task that is done must not return to its queue.
  private func checkSettlement(_ delivery: UnackedDelivery, _ end: Disposition) {
    if end == .acked {
      if let program = delivery.consumer?.channel.connection.program, program.arguments.contains("--no-ack"),
        let task = delivery.message.task, task.runs.last?.program === program || program.isBatchOrResident
      {
        task.noAckWorker = program
      }
      recordSimulatedRun(delivery)
      checkAck(delivery)
    } else if end == .dropped {
      checkDropped(delivery)
    }
    guard end == .nackRequeue || end == .rejectRequeue, let task = delivery.message.task else { return }
    // With another run, the one that has succeeded may be that of a copy.
    let runs = task.runs.filter { $0.startTime > delivery.since }
    guard let last = runs.last, !last.wasSignalled, task.copyCount == 1,
      runs.allSatisfy({ $0.result == .succeeded })
    else { return }
    let wasInterrupted = delivery.queue.lastCancelTime.map { $0 >= delivery.since } ?? false
    // One whose answer waits is not done.
    guard !wasInterrupted, !last.program.publishesOutput else {
      return task.allowRerun(forFaultAt: world.now)
    }
    world.reportViolation("task \(task.id) is done, and returns to its queue")
  }

  /// The broker takes back all tasks of a channel, because this one was there for too long.
  private func checkConsumerTimeout(_ delivery: UnackedDelivery) {
    player.hasFaults = true
    guard let task = delivery.message.task, let program = delivery.consumer?.channel.connection.program,
      !program.isBatchOrResident, task.behaviour.time.upperBound <= .seconds(600)
    else { return }
    world.reportViolation("\(program.name) has held task \(task.id) for too long")
  }

  /// Looks each minute whether tasks wait although workers could run them.
  func scheduleIdleCheck() {
    world.schedule(after: .seconds(60)) { [self] in
      guard !player.isCleaningUp else { return }
      let workers = player.programs.filter { $0.isWorker && !$0.program.hasEnded && $0.signalCount == 0 }
      let arguments = workers.flatMap(\.program.arguments)
      let mayWait =
        arguments.contains { ["--pause-after", "--rate", "--count"].contains($0) } || player.broker.hasAlarm
        || player.programs.contains { $0.program.arguments.first == "pause" && !$0.program.hasEnded }
      let queues = player.broker.queuesInOrder.filter { queue in
        queue.hasLeader && workers.contains { $0.program.consumes(queue) }
      }
      // A worker holds an unpublishable task on purpose. `timedOut(_:)` checks that it does not hold the task for too long.
      let waiting = queues.reduce(0) { count, queue in
        count + queue.ready.count + queue.unacked.values.count { !$0.isUnpublishable }
      }
      let isIdle = !workers.isEmpty && waiting > 0 && player.commands.runningTaskCount == 0 && !mayWait
      idleMinutes = isIdle ? idleMinutes + 1 : 0
      if idleMinutes == 20 { world.reportViolation("\(waiting) tasks wait, and none runs for 20 minutes") }
      scheduleIdleCheck()
    }
  }

  // MARK: At the end

  func finish() {
    for run in player.programs {
      switch run.program.arguments.first {
      case "work": checkWorker(run)
      case "publish": checkPublisher(run)
      case "call": checkCaller(run)
      case "move", "retry", "peek", "failed": checkBrowser(run)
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
    if task.wasAccepted, task.successCount == 0, task.copyCount == 0, task.lossReason == nil, !mayBeLost(task)
    {
      world.reportViolation("task \(task.id) is lost")
    }
    let deaths = player.programs.count { $0.program.waitStatus & 0x7f == SIGKILL }
    let most = max(1, task.oncePerPublishCount) + task.allowedReruns + (player.hasFaults ? deaths : 0)
    if task.certainSuccessCount > most {
      world.reportViolation(
        "task \(task.id) was done \(task.certainSuccessCount) times, and \(most - 1) repetitions are explained"
      )
    }
    guard !player.story.events.contains(where: { $0.action.isFault }), !player.broker.isSlow else { return }
    // Up to 17 before it is parked, and some more if RabbitMQ 3.10 has changed the order of the tasks.
    if task.behaviour.killsWorker, task.runs.count > 40 {
      world.reportViolation("task \(task.id) has killed \(task.runs.count) workers")
    }
  }

  /// A worker with `--no-ack` loses what runs when it dies or gives up.
  private func mayBeLost(_ task: TaskRecord) -> Bool {
    guard let owner = task.noAckWorker else { return false }
    // While no copy can be published, the tasks of a worker that stops are lost.
    let mayBlock = player.story.events.contains { event in
      switch event.action {
      case .silence, .restart, .alarm, .stopQueue: true
      default: false
      }
    }
    if mayBlock || player.broker.isSlow || owner.waitStatus & 0x7f != 0 { return true }
    // A resident command may have it, and not have begun it.
    guard let run = task.runs.last, run.program === owner else { return owner.arguments.contains("--grace") }
    return run.result == nil || run.result == .interrupted || run.wasSignalled
  }

  private func number(before word: String, in text: Substring) -> Int {
    let words = text.split { " ,;".contains($0) }
    return zip(words, words.dropFirst()).first { $1 == word }.flatMap { Int($0.0) } ?? 0
  }

  private func checkWorker(_ run: Player.ProgramRun) {
    let program = run.program
    let errors = String(decoding: program.errorOutput, as: UTF8.self)
    let signal = program.waitStatus & 0x7f
    guard signal == 0 else {
      if signal != SIGKILL, run.signalCount < 2 {
        world.reportViolation("\(program.name) has died of signal \(signal)")
      }
      return
    }
    let summary = errors.split(separator: "\n").last { $0.contains("stopped after") }
    func figure(_ word: String) -> Int { summary.map { number(before: word, in: $0) } ?? 0 }
    let (done, parked) = (figure("done"), figure("parked"))
    var allowed: Set<Int32> =
      if player.hasFaults || program.arguments.contains("--max-time") {
        run.isBounded || program.has("--max-failures") ? [0, 1, 69, 75] : [0, 69, 75]
      } else {
        run.isBounded && parked + figure("dropped") > 0 || hasReachedMaxFailures(program) ? [1] : [0]
      }
    // Its queue must have been declared.
    if player.hasFaults, program.has("--retry-by") { allowed.insert(78) }
    if summary != nil || player.hasFaults || program.exitCode > 1, !program.hasExitedForOutage,
      !allowed.contains(program.exitCode)
    {
      world.reportViolation(
        "\(program.name) ends with \(program.exitCode): \(errors.split(separator: "\n").last ?? "")")
    }
    guard summary != nil else { return }
    let all = player.ledger.inOrder.reduce(0) { $0 + $1.parkCount }
    if !player.hasFaults, parked > all {
      world.reportViolation("\(program.name) says that \(parked) tasks are parked, and \(all) are")
    }
    let runs = player.ledger.inOrder.flatMap(\.runs).filter { $0.program === program }
    let most = runs.count { $0.result == .succeeded || $0.result == .interrupted }
    let least = runs.count { $0.result == .succeeded && !$0.wasSignalled }
    if done > most || !player.hasFaults && done < least {
      world.reportViolation("\(program.name) says that \(done) tasks are done, and \(least) are")
    }
    if !player.hasFaults, parked != program.parkedCount {
      world.reportViolation(
        "\(program.name) says that \(parked) tasks are parked, and \(program.parkedCount) are")
    }
  }
}
