/// The rules that must hold in every story.
///
/// 1. No task vanishes after a queue or `publish` has accepted it.
/// 2. No task runs more often than the faults explain.
/// 3. No program waits forever, and no program is busy without need.
/// 4. Each program exits with its documented exit code.
/// 5. The summary in a worker's last line has the right figures.
///
/// The extensions in the other files whose names end with `Checks` have the rules for a worker's options and exit, for
/// publishers, for callers, for waits, for claims, and for the subcommands that browse or move tasks.
final class Checks {
  /// Tasks that are available while no task runs are reported after this many minutes.
  private static let maxIdleMinutes = 20
  /// A worker that obeys the consumer timeout must avoid it for a task whose runs take at most this long.
  private static let maxShortRunTime = Time.seconds(600)
  /// The number of workers that a poison message may kill in a story without other faults.
  ///
  /// A poison message runs eight times before it is parked, and some more times if it shares its workers, or if
  /// RabbitMQ 3.10 has changed the order of the tasks.
  private static let maxPoisonRuns = 40
  /// How long a suspect of a crash runs before a worker starts the next suspect beside it.
  private static let isolationTime: Time = .seconds(10)
  /// The number of crashes that can count against one innocent task before that task is parked.
  private static let maxRecordedStarts: Int = 5

  let player: Player
  var world: World { player.world }
  private var idleMinutes = 0

  init(_ player: Player) {
    self.player = player
    player.broker.onSettle = { [unowned self] in checkSettlement(of: $0, as: $1) }
    player.broker.onConsumerTimeout = { [unowned self] in checkConsumerTimeout($0) }
    player.onStart = { [unowned self] in scheduleTimeLimit(forCaller: $0) }
    player.onExit = { [unowned self] in checkExit($0) }
    player.commands.onStart = { [unowned self] in checkCommandStart(by: $0) }
    player.commands.onTaskStart = { [unowned self] in checkReattachment(of: $1, by: $0) }
    player.commands.onStopSignal = { [unowned self] in checkCommandStop(by: $0, after: $1) }
    player.commands.onWorkDone = { [unowned self] in checkRunTime($1, in: $0) }
  }

  /// Reports a program whose exit code is not in `allowed`.
  func checkExitCode(of program: Program, allowed: Set<Int32>, quotesLastError: Bool = false) {
    guard !allowed.contains(program.exitCode) else { return }
    let quote = quotesLastError ? ": \(program.errorLines.last ?? "")" : ""
    world.reportViolation("\(program.name) ends with \(program.exitCode)\(quote)")
  }

  // MARK: While the story plays

  /// Checks that a worker reattaches the redelivery of a running task to that run, instead of starting a second run.
  ///
  /// A worker with `--no-ack` never reattaches a task that it has started.
  private func checkReattachment(of task: TaskRecord, by worker: Program) {
    guard task.copyCount == 1, !task.wasSettledByMistake, !task.isRepeatedCall, !worker.has("--no-ack")
    else { return }
    // A task that another worker has retried or parked during a run comes back as the next attempt.
    var minStartTime = max(task.lastRetryTime, task.lastParkTime ?? .zero)
    // If the task was deleted or acked during a run, the delivery may be an equal task, or one that was sent again.
    let mayBeOtherTask = task.storyPublishCount > 1 || task.goneTime != .never
    if mayBeOtherTask { minStartTime = max(minStartTime, task.lastRemovalTime) }
    if task.runs.contains(where: { $0.program === worker && $0.result == nil && $0.startTime >= minStartTime }
    ) {
      world.reportViolation("task \(task.id) runs twice at the same time in \(worker.name)")
    }
  }

  private func checkSettlement(of delivery: UnackedDelivery, as disposition: Disposition) {
    recordUnrunTask(of: delivery, settledAs: disposition)
    if disposition == .acked {
      recordAckAtStart(delivery)
      recordSimulatedRun(delivery)
      checkAck(delivery)
      attributeAck(of: delivery)
    } else if disposition == .dropped {
      checkDropped(delivery)
    } else if disposition.requeues {
      checkRequeue(delivery)
    }
  }

  /// Records that a worker with `--no-ack` has acked a task that it starts.
  private func recordAckAtStart(_ delivery: UnackedDelivery) {
    guard let program = delivery.program, program.has("--no-ack"), let task = delivery.message.task else {
      return
    }
    if task.runs.last?.program === program || program.isBatchOrResident { task.noAckWorker = program }
  }

  /// Checks that a worker does not requeue a task that is done.
  private func checkRequeue(_ delivery: UnackedDelivery) {
    guard let task = delivery.message.task else { return }
    let hasTwins = task.storyPublishCount > 1
    // If another run did not succeed, the successful run may have been that of another copy.
    let runs = task.runs.filter { $0.startTime > delivery.deliveryTime }
    guard let last = runs.last, task.copyCount == 1 || hasTwins, runs.allSatisfy(\.isCertainSuccess)
    else { return }
    let wasCancelled = delivery.queue.lastCancelTime.map { $0 >= delivery.deliveryTime } ?? false
    // A task is not done as long as its output may be waiting to be published.
    if wasCancelled || last.program.publishesOutput {
      task.allowRerun(forFaultAt: world.now, in: delivery.program)
    } else if !hasTwins, task.lastRemovalTime < last.endTime {
      // If another copy has left the queue since the run, the run was that copy's.
      world.reportViolation("task \(task.id) is done, and returns to its queue")
    }
  }

  /// Counts a consumer timeout as a fault, and reports it if the worker should have held or settled the delivery in time.
  private func checkConsumerTimeout(_ delivery: UnackedDelivery) {
    player.hasFaults = true
    guard let task = delivery.message.task, let program = delivery.program else { return }
    let mayTakeLong = program.isBatchOrResident || task.behaviour.time.upperBound > Self.maxShortRunTime
    if mayTakeLong, program.has("--obey-consumer-timeout") { return }
    world.reportViolation("\(program.name) has held task \(task.id) for too long")
  }

  /// Checks every minute whether tasks are waiting although workers could run them.
  func scheduleIdleCheck() {
    world.schedule(after: .seconds(60)) { [self] in
      guard !player.isCleaningUp else { return }
      checkIdleness()
      scheduleIdleCheck()
    }
  }

  private func checkIdleness() {
    let workers = player.programs.filter { $0.isWorker && !$0.program.hasEnded && $0.signalCount == 0 }
    let isThrottled = workers.contains { $0.program.has("--pause-after", "--rate", "--count") }
    let isPaused = player.programs.contains { $0.program.subcommand == "pause" && !$0.program.hasEnded }
    let mayWait = isThrottled || isPaused || player.broker.hasAlarm
    let queues = player.broker.queuesInOrder.filter { queue in
      queue.hasLeader && workers.contains { $0.program.consumes(queue) }
    }
    // A worker holds an unpublishable task on purpose.
    let pendingCount = queues.reduce(0) { count, queue in
      count + queue.ready.count + queue.unacked.values.count { !$0.isUnpublishable }
    }
    let isIdle = !workers.isEmpty && pendingCount > 0 && player.commands.runningTaskCount == 0 && !mayWait
    idleMinutes = isIdle ? idleMinutes + 1 : 0
    if idleMinutes == Self.maxIdleMinutes {
      world.reportViolation("\(pendingCount) tasks wait, and none runs for \(Self.maxIdleMinutes) minutes")
    }
  }

  // MARK: After the story

  /// Checks all programs and all tasks.
  func finish() {
    for run in player.programs {
      switch run.program.subcommand {
      case "work": checkWorker(run)
      case "publish": checkPublisher(run)
      case "call": checkCaller(run)
      case "move", "retry", "peek", "failed": checkBrowser(run)
      default: break
      }
    }
    for task in player.ledger.inOrder {
      checkRuns(of: task)
      checkAttempts(of: task)
      checkOncePerPublishes(of: task)
    }
  }

  /// Checks that a task was neither lost nor run too often.
  private func checkRuns(of task: TaskRecord) {
    let hasVanished = task.wasAccepted && task.successCount == 0 && task.copyCount == 0
    if hasVanished, task.lossReason == nil, !mayBeLost(task) {
      world.reportViolation("task \(task.id) is lost")
    }
    let deathCount = player.hasFaults ? player.programs.count(where: \.program.wasKilled) : 0
    let publishCount = max(
      1, task.storyPublishCount, task.oncePerPublishCount, task.predecessor?.successCount ?? 0)
    // At a second signal, a worker requeues a task whose copy is unconfirmed, and warns about the duplicate.
    let hurriedExitCount = player.programs.count { run in
      run.signalCount >= 2 && run.program.errorLines.contains { $0.contains("may run twice") }
    }
    let maxSuccesses = publishCount + task.allowedReruns + deathCount + hurriedExitCount
    let successes = task.certainSuccessCount
    if successes > maxSuccesses {
      world.reportViolation(
        "task \(task.id) was done \(successes) times, and \(maxSuccesses - 1) repetitions are explained")
    }
    if task.behaviour.killsWorker { checkCrashes(causedBy: task) }
  }

  /// Checks that a poison message is parked soon in a story without other faults.
  ///
  /// A crash may count against an innocent suspect only if that task has outlasted its isolation in the same worker.
  private func checkCrashes(causedBy task: TaskRecord) {
    guard !player.story.hasFaultEvents, !player.broker.isSlow else { return }
    // For each crash, these are the ids of such tasks.
    let bystanders: [[Int]] = task.runs.map { crash in
      player.ledger.inOrder.filter { other in
        other.runs.contains { run in
          run.program === crash.program && run.isSuspect && run.endTime >= crash.startTime
            && run.startTime + Self.isolationTime <= crash.endTime
        }
      }.map(\.id)
    }
    let maxBlameCount = Self.maxRecordedStarts * Set(bystanders.joined()).count
    let excusedCount = min(bystanders.count { !$0.isEmpty }, maxBlameCount)
    if task.runs.count > Self.maxPoisonRuns + excusedCount {
      world.reportViolation("task \(task.id) has killed \(task.runs.count) workers")
    }
  }

  /// Returns whether `--no-ack` explains the loss of a task, because its worker died or stopped the task.
  private func mayBeLost(_ task: TaskRecord) -> Bool {
    guard let worker = task.noAckWorker else { return false }
    // A worker that stops while it cannot republish its tasks loses them.
    let mayBlockPublishes = player.story.events.contains { event in
      switch event.action {
      case .silence, .restart, .alarm, .stopQueue, .limitLength: true
      default: false
      }
    }
    if mayBlockPublishes || player.broker.isSlow || worker.fatalSignal != nil { return true }
    // A resident command may have been sent the task without having started it.
    guard let run = task.runs.last, run.program === worker else { return worker.has("--grace") }
    return run.result == nil || run.result == .interrupted || run.wasSignalled
  }

  // MARK: Workers

  /// The figures in a worker's last line, such as "stopped after 5s: 4 done, 2 parked".
  private struct Summary {
    let doneCount: Int
    let parkedCount: Int
    let droppedCount: Int

    /// Parses a worker's summary; returns nil if the worker has printed none.
    init?(of worker: Program) {
      guard let line = worker.errorLines.last(where: { $0.contains("stopped after") }) else { return nil }
      let words = line.split { " ,;".contains($0) }
      func number(before word: String) -> Int {
        zip(words, words.dropFirst()).first { $1 == word }.flatMap { Int($0.0) } ?? 0
      }
      doneCount = number(before: "done")
      parkedCount = number(before: "parked")
      droppedCount = number(before: "dropped")
    }
  }

  private func checkWorker(_ run: Player.ProgramRun) {
    let program = run.program
    if let signal = program.fatalSignal {
      // `ExitChecks` has the rules for a worker that exits with 0 instead.
      let isCutShort = run.signalCount > 0 && program.has("--drain", "--count")
      if !program.wasKilled, !isCutShort, run.signalCount < 2, !wasSignalledWhileClosing(run) {
        world.reportViolation("\(program.name) has died of signal \(signal)")
      }
      return
    }
    if program.exitCode == ExitCode.configuration, program.has("--drain"),
      wereQueuesMissing(atStartOf: program)
    {
      return
    }
    let summary = Summary(of: program)
    let isExitCodeChecked = summary != nil || player.hasFaults || program.exitCode > ExitCode.tasksFailed
    if isExitCodeChecked, !program.hasExitedForOutage {
      checkExitCode(of: program, allowed: allowedExitCodes(of: run, summary: summary), quotesLastError: true)
    }
    if let summary { checkSummary(summary, of: program) }
  }

  private func wereQueuesMissing(atStartOf worker: Program) -> Bool {
    player.broker.queues.values.allSatisfy { !worker.consumes($0) || $0.creationTime > worker.startTime }
  }

  /// Returns whether the first signal has met a worker that had ended by itself, and only waited for the broker.
  ///
  /// The broker does not see the `basic.cancel` of a worker whose network is silent.
  private func wasSignalledWhileClosing(_ run: Player.ProgramRun) -> Bool {
    let program = run.program
    let mayEndByItself = run.isBounded || program.has("--max-failures", "--no-reconnect", "--retry-for")
    let hasCancelled = program.lastPollTimes.values.max().map { $0 < run.firstSignalTime } ?? false
    let isSilenced = player.broker.connections.contains { $0.program === program && $0.isSilent }
    let hasRunsEnded = player.ledger.runs(of: program).allSatisfy { $0.endTime < run.firstSignalTime }
    return mayEndByItself && (hasCancelled || isSilenced) && hasRunsEnded
      && program.errorLines.contains { $0.contains("to confirm the last results") }
  }

  private func allowedExitCodes(of run: Player.ProgramRun, summary: Summary?) -> Set<Int32> {
    let program = run.program
    guard player.hasFaults || program.has("--max-time") else {
      let hasFailedTasks = summary.map { $0.parkedCount + $0.droppedCount > 0 } ?? false
      let mustFail = (run.isBounded && hasFailedTasks) || hasReachedMaxFailures(program)
      return mustFail ? [ExitCode.tasksFailed] : run.exitCodesWithoutFailures
    }
    var allowed = ExitCode.allowedWithFaults
    if run.isBounded || program.has("--max-failures") { allowed.insert(ExitCode.tasksFailed) }
    // `--retry-by broker` needs a queue that `declare` has created, which a fault may have prevented.
    if player.hasFaults, program.has("--retry-by") { allowed.insert(ExitCode.configuration) }
    return allowed
  }

  /// Compares a worker's summary with the ledger; with faults, only an upper bound of the done tasks is known.
  private func checkSummary(_ summary: Summary, of program: Program) {
    let parked = summary.parkedCount
    let done = summary.doneCount
    let parkedByAll = player.ledger.inOrder.reduce(0) { $0 + $1.parkCount }
    if !player.hasFaults, parked > parkedByAll {
      world.reportViolation("\(program.name) says that \(parked) tasks are parked, and \(parkedByAll) are")
    }
    let runs = player.ledger.runs(of: program)
    let maxDone = runs.count { $0.result == .succeeded || $0.result == .interrupted }
    let minDone = runs.count { $0.isCertainSuccess }
    if done > maxDone || (!player.hasFaults && done < minDone) {
      world.reportViolation("\(program.name) says that \(done) tasks are done, and \(minDone) are")
    }
    if !player.hasFaults, parked != program.parkedCount {
      world.reportViolation(
        "\(program.name) says that \(parked) tasks are parked, and \(program.parkedCount) are")
    }
  }
}
