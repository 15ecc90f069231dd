extension Program {
  /// Whether it has ended because its service seems to be down.
  var hasExitedForOutage: Bool { exitCode == 75 && has("--pause-after") && has("--drain") }
  /// Whether a batch or a resident command has tasks, which it finishes.
  var isBatchOrResident: Bool { arguments.contains { $0 == "--batch" || $0.hasPrefix("--resident") } }
  /// Whether the output of its commands is for others.
  var publishesOutput: Bool { has("--then", "--reply") }
  /// Whether it only pretends to work: a second for each dot in a task.
  var simulatesWork: Bool { arguments.first == "work" && !has("--") }

  /// Whether a worker consumes a queue, and does not only publish to it.
  func consumes(_ queue: BrokerQueue) -> Bool {
    has(queue.name) && queue.name != "next" && !queue.name.hasSuffix(".failed")
  }

  func has(_ options: String...) -> Bool { arguments.contains(where: options.contains) }
  /// The time after an option.
  func time(of option: String) -> Time? { number(of: option).map { .seconds(Double($0)) } }
}

/// What the options of a worker promise, in stories without faults.
extension Checks {
  /// Whether a task can be stopped, or parked although it has attempts left.
  private var mayCancel: Bool { player.programs.contains { $0.program.arguments.first == "cancel" } }

  private func runs(of program: Program) -> [TaskRun] {
    player.ledger.inOrder.flatMap(\.runs).filter { $0.program === program }
  }

  // MARK: Commands

  /// A worker must start no task while a pause holds its queue, also during an alarm; nor beside another worker if the queue has a
  /// single active consumer.
  private func checkExclusivity(_ program: Program) {
    let hasFaults = player.story.events.contains { event in
      if case .alarm = event.action { false } else { event.action.isFault }
    }
    guard !hasFaults, !player.broker.isSlow, let queue = program.value(of: "-q"), !program.has("--also")
    else { return }
    let isSingle = player.broker.queues[queue]?.hasSingleConsumer == true
    for other in player.programs.map(\.program) where player.commands.count(of: other) > 0 {
      let isPause = other.arguments.first == "pause" && other.has(queue)
      let isBeside = isSingle && other !== program && other.value(of: "-q") == queue
      guard isPause || isBeside else { continue }
      world.reportViolation("\(program.name) starts a task while \(other.name) runs a command")
    }
  }

  /// Checks what runs when a command starts.
  func checkCommandStart(by program: Program) {
    checkExclusivity(program)
    let running = player.commands.count(of: program)
    if program.arguments.first == "work", running > program.number(of: "-j") ?? 1 {
      world.reportViolation("\(program.name) runs \(running) commands at the same time")
    }
    if let limit = program.time(of: "--max-time"), !program.isBatchOrResident,
      world.now - program.startTime > limit + .seconds(1)
    {
      world.reportViolation("\(program.name) starts a task after its --max-time of \(limit.text) s")
    }
    if let limit = program.number(of: "--max-failures"), !program.isBatchOrResident, !player.hasFaults,
      failures(of: program, until: world.now - .seconds(0.001)) >= limit
    {
      world.reportViolation("\(program.name) starts a task after \(limit) failures")
    }
  }

  /// A command has worked on a task, or on those of a batch, for this long, and was not stopped.
  func checkRunTime(for program: Program, _ time: Time) {
    guard let limit = program.time(of: "--timeout"), time > limit + .seconds(1) else { return }
    world.reportViolation(
      "\(program.name) lets a task take \(time.text) s with a --timeout of \(limit.text) s")
  }

  /// A command may be stopped by its time limit, at the end of the grace period, and by a second signal.
  func checkCommandStop(by program: Program, after time: Time) {
    guard !player.hasFaults, !mayCancel, let run = player.programs.first(where: { $0.program === program })
    else { return }
    let isLate = program.time(of: "--timeout").map { time + .seconds(0.01) >= $0 } ?? false
    let isOver =
      program.time(of: "--grace").map { world.now + .seconds(0.01) >= run.firstSignalTime + $0 } ?? false
    if !isLate, run.signalCount == 0 || !isOver {
      world.reportViolation("\(program.name) stops a command after \(time.text) s without a reason")
    }
  }

  // MARK: The end

  /// Number of attempts of a worker that had failed at this time.
  private func failures(of program: Program, until time: Time = .never) -> Int {
    let limit = program.time(of: "--timeout") ?? .never
    return runs(of: program).count { run in
      guard run.endTime <= time else { return false }
      return switch run.result {
      case .failed, .parked, .crashed: true
      case .interrupted: run.endTime - run.startTime >= limit
      case .succeeded, nil: false
      }
    }
  }

  /// Whether a worker must have reached its `--max-failures`.
  func hasReachedMaxFailures(_ program: Program) -> Bool {
    program.number(of: "--max-failures").map { failures(of: program) >= $0 } ?? false
  }

  func checkExit(_ run: Player.ProgramRun) {
    let program = run.program
    if program.waitStatus == 0 {
      checkSource(run)
    } else {
      // The broker hears later that one has ended by a signal.
      world.schedule(after: .seconds(1)) { [self] in checkSource(run) }
    }
    guard run.isWorker, !player.hasFaults, program.waitStatus & 0x7f == 0 else { return }
    checkDrain(run)
    if let count = program.number(of: "--count"), !program.isBatchOrResident, !program.simulatesWork {
      let runs = runs(of: program).count
      let isFree = run.signalCount == 0 && !mayCancel && !run.exitsByItself && !program.has("--max-failures")
      if runs > count || isFree && runs < count {
        world.reportViolation("\(program.name) ends after \(runs) tasks with a --count of \(count)")
      }
    }
    // Stubborn commands are killed after ten seconds.
    if let grace = program.time(of: "--grace"), run.signalCount > 0,
      world.now - run.firstSignalTime > grace + .seconds(12)
    {
      let time = world.now - run.firstSignalTime
      world.reportViolation(
        "\(program.name) ends \(time.text) s after a signal with a --grace of \(grace.text) s")
    }
  }

  /// A drain must not end before its queues are empty, but for tasks that have just arrived, or come back from others.
  private func checkDrain(_ run: Player.ProgramRun) {
    let program = run.program
    guard program.has("--drain"), run.signalCount == 0, !program.hasExitedForOutage,
      !program.has("--count", "--idle-timeout", "--max-time", "--max-failures")
    else { return }
    let queues = player.broker.queuesInOrder
    let waiting = queues.filter { program.consumes($0) }.flatMap(\.ready)
      .filter { world.now - $0.readyTime > .seconds(1) || $0.lastHolder === program }
    if !waiting.isEmpty { world.reportViolation("\(program.name) ends, and \(waiting.count) tasks wait") }
    guard program.has("--wait-for-retries") else { return }
    let retries = queues.filter { $0.name.contains(".retry.") }.flatMap(\.ready)
      .count { $0.task?.runs.last?.program === program }
    if retries > 0 {
      world.reportViolation("\(program.name) ends, and \(retries) of its tasks wait for a retry")
    }
  }

  // MARK: Tasks

  /// Faked work has no command: it has run if it is acknowledged, and must have taken its time.
  func recordSimulatedRun(_ delivery: UnackedDelivery) {
    guard let program = delivery.consumer?.channel.connection.program, program.simulatesWork,
      let task = delivery.message.task, task.copyCount == 1
    else { return }
    player.ledger.endRun(player.ledger.beginRun(of: task, in: program), .succeeded)
    let expected = Time.seconds(Double(delivery.message.body.count { $0 == UInt8(ascii: ".") }))
    let time = world.now - delivery.since
    let mayWait = program.has("--prefetch", "--also", "--rate") || player.hasFaults
    // One that has come back goes on where it was.
    if time < expected && !delivery.message.isRedelivered || !mayWait && time > expected + .seconds(1) {
      world.reportViolation(
        "\(program.name) works for \(time.text) s on task \(task.id), which takes \(expected.text) s")
    }
  }

  /// A task that has failed for the last time must not wait for another attempt.
  func checkAck(_ delivery: UnackedDelivery) {
    guard !player.hasFaults, !mayCancel, !delivery.message.isRedelivered, let task = delivery.message.task,
      let last = task.runs.last, last.startTime < delivery.since,
      last.program === delivery.consumer?.channel.connection.program, !last.program.has("--no-ack")
    else { return }
    world.reportViolation("task \(task.id) returns after its last attempt, and is not run")
  }

  /// A task that fails must get all its attempts.
  func checkAttempts(of task: TaskRecord) {
    guard !player.hasFaults, !mayCancel, !task.isCall, task.isParked, let last = task.runs.last,
      last.result == .failed || last.result == .crashed, !last.program.has("park")
    else { return }
    let most =
      player.programs.filter(\.isWorker).map { $0.program.number(of: "--max-attempts") ?? 5 }.min() ?? 5
    if task.runs.count < most {
      world.reportViolation("task \(task.id) is parked after \(task.runs.count) of \(most) attempts")
    }
  }
}
