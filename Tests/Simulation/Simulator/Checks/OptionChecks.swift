/// The rules for a worker's options, most of which apply only in stories without faults.
extension Checks {
  /// How long a worker may live after its grace period; it kills commands that ignore SIGTERM after ten seconds.
  private static let maxTimeAfterGrace = Time.seconds(12)

  /// Whether the story runs `cancel`, which can stop a task, or park it although it has attempts left.
  var mayCancel: Bool { player.programs.contains { $0.program.subcommand == "cancel" } }

  // MARK: Commands

  /// Checks that a worker may start a task, given what other programs are running.
  ///
  /// No task must start while `pause` holds its queue, or while another worker runs a task of a queue with a single
  /// active consumer. Both rules also hold during an alarm.
  private func checkExclusivity(_ program: Program) {
    let hasFaults = player.story.events.contains { event in
      if case .alarm = event.action { false } else { event.action.isFault }
    }
    guard !hasFaults, !player.broker.isSlow, let queue = program.value(of: "-q"), !program.has("--also")
    else { return }
    let isSingle = player.broker.queues[queue]?.hasSingleConsumer == true
    for other in player.programs.map(\.program) where player.commands.count(of: other) > 0 {
      let isPause = other.subcommand == "pause" && other.has(queue)
      let isCompetitor = isSingle && other !== program && other.value(of: "-q") == queue
      guard isPause || isCompetitor else { continue }
      world.reportViolation("\(program.name) starts a task while \(other.name) runs a command")
    }
  }

  /// Checks that the start of a command respects `-j`, `--max-time` and `--max-failures`.
  func checkCommandStart(by program: Program) {
    checkExclusivity(program)
    let runningCount = player.commands.count(of: program)
    if program.isWorker, runningCount > program.concurrency {
      world.reportViolation("\(program.name) runs \(runningCount) commands at the same time")
    }
    if let limit = program.time(of: "--max-time"), !program.isBatchOrResident,
      world.now - program.startTime > limit + .seconds(1)
    {
      world.reportViolation("\(program.name) starts a task after its --max-time of \(limit.text) s")
    }
    if let limit = program.number(of: "--max-failures"), !program.isBatchOrResident, !player.hasFaults,
      failureCount(of: program, until: world.now - .seconds(0.001)) >= limit
    {
      world.reportViolation("\(program.name) starts a task after \(limit) failures")
    }
  }

  /// Checks that a task or a batch that was not stopped has taken no longer than `--timeout`.
  func checkRunTime(_ time: Time, in program: Program) {
    guard let limit = program.time(of: "--timeout"), time > limit + .seconds(1) else { return }
    world.reportViolation(
      "\(program.name) lets a task take \(time.text) s with a --timeout of \(limit.text) s")
  }

  /// Checks that a worker stops a command only at its `--timeout` or at the end of the grace period.
  ///
  /// A second signal also stops commands, but it counts as a fault.
  func checkCommandStop(by program: Program, after time: Time) {
    guard !player.hasFaults, !mayCancel, let run = player.programs.first(where: { $0.program === program })
    else { return }
    let slack = Time.seconds(0.01)
    if let timeout = program.time(of: "--timeout"), time + slack >= timeout { return }
    if let grace = program.time(of: "--grace"), run.signalCount > 0,
      world.now + slack >= run.firstSignalTime + grace
    {
      return
    }
    world.reportViolation("\(program.name) stops a command after \(time.text) s without a reason")
  }

  // MARK: Exits

  /// Returns the number of a worker's runs that had failed or timed out by a given time.
  private func failureCount(of program: Program, until time: Time = .never) -> Int {
    let limit = program.time(of: "--timeout") ?? .never
    return player.ledger.runs(of: program).count { run in
      guard run.endTime <= time else { return false }
      return switch run.result {
      case .failed, .parked, .crashed: true
      case .interrupted: run.endTime - run.startTime >= limit
      case .succeeded, nil: false
      }
    }
  }

  /// Returns whether a worker must have reached its `--max-failures`.
  func hasReachedMaxFailures(_ program: Program) -> Bool {
    program.number(of: "--max-failures").map { failureCount(of: program) >= $0 } ?? false
  }

  /// Checks what can only be seen at the moment when a program ends.
  func checkExit(_ run: Player.ProgramRun) {
    let program = run.program
    let sourceQueue = run.source.flatMap { player.broker.queues[$0.name] }
    let isRequeuing = sourceQueue?.unacked.values.contains { $0.program === program } ?? false
    if program.hasSucceeded, !isRequeuing {
      checkSource(run)
    } else {
      // The broker needs a moment to notice that a signal has ended the program, and a quorum queue to store a nack.
      world.schedule(after: .seconds(1)) { [self] in checkSource(run) }
    }
    if program.subcommand == "wait" { checkWait(run) }
    if program.awaitsCompletions { checkWaitingPublisher(run) }
    if run.isWorker { checkLoneDrain(program) }
    guard run.isWorker, !player.hasFaults, !program.wasKilled else { return }
    run.exitCodesWithoutFailures = exitCodesWithoutFailures(of: run)
    checkDrain(run)
    checkCount(run)
    checkGrace(run)
  }

  private func checkGrace(_ run: Player.ProgramRun) {
    guard let grace = run.program.time(of: "--grace"), run.signalCount > 0 else { return }
    let time = world.now - run.firstSignalTime
    if time > grace + Self.maxTimeAfterGrace {
      world.reportViolation(
        "\(run.program.name) ends \(time.text) s after a signal with a --grace of \(grace.text) s")
    }
  }

  // MARK: Tasks

  /// Records the ack of simulated work as a successful run, and checks that the work took its time.
  ///
  /// Simulated work starts no command, so its ack is the only sign that it has run.
  func recordSimulatedRun(_ delivery: UnackedDelivery) {
    guard let program = delivery.program, program.simulatesWork, let task = delivery.message.task,
      task.copyCount == 1
    else { return }
    let run = player.ledger.beginRun(of: task, in: program)
    player.ledger.endRun(run, as: .succeeded)
    let expected = Time.seconds(Double(delivery.message.body.count { $0 == UInt8(ascii: ".") }))
    let time = world.now - delivery.deliveryTime
    let mayWait = program.has("--prefetch", "--also", "--rate") || player.hasFaults
    // A redelivery may be reattached to a run that has already done a part of the work.
    let isTooFast = time < expected && !delivery.message.isRedelivered
    let isTooSlow = time > expected + .seconds(1) && !mayWait
    if isTooFast || isTooSlow {
      world.reportViolation(
        "\(program.name) works for \(time.text) s on task \(task.id), which takes \(expected.text) s")
    }
  }

  /// Records that a worker has parked or dropped a task without a run, because the task has had all its attempts.
  func recordUnrunTask(of delivery: UnackedDelivery, settledAs disposition: Disposition) {
    guard let worker = delivery.program, let task = delivery.message.task,
      task.runs.count >= worker.maxAttempts, task.runs.allSatisfy({ $0.startTime < delivery.deliveryTime })
    else { return }
    let isParked = disposition == .acked && (task.lastParkTime ?? .zero) > delivery.deliveryTime
    if isParked || disposition == .dropped { worker.unrunTaskCount += 1 }
  }

  /// Checks that a worker has run a task since the delivery that it acks.
  ///
  /// Otherwise the task has waited in a delay queue for another attempt, although it had failed for the last time.
  func checkAck(_ delivery: UnackedDelivery) {
    guard !player.hasFaults, !mayCancel, !delivery.message.isRedelivered, let task = delivery.message.task,
      let last = task.runs.last, last.startTime < delivery.deliveryTime, last.program === delivery.program,
      !last.program.has("--no-ack")
    else { return }
    world.reportViolation("task \(task.id) returns after its last attempt, and is not run")
  }

  /// Checks that a task that was parked after a failure has had all its attempts.
  func checkAttempts(of task: TaskRecord) {
    guard !player.hasFaults, !mayCancel, !task.isCall, let parkTime = task.lastParkTime else { return }
    // The task runs again if `retry` moves it back.
    let runs = task.runs.filter { $0.startTime <= parkTime }
    guard let last = runs.last, last.isRetryableFailure, !last.program.has("park") else { return }
    let workers = player.programs.filter(\.isWorker)
    let attempts = workers.map(\.program.maxAttempts).min() ?? Program.defaultMaxAttempts
    if runs.count < attempts {
      world.reportViolation("task \(task.id) is parked after \(runs.count) of \(attempts) attempts")
    }
  }
}
