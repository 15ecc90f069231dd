/// The rules for `workq publish`.
extension Checks {
  /// Checks that each task of the input was published or reported, and that the exit code is right.
  func checkPublisher(_ run: Player.ProgramRun) {
    let program = run.program
    guard let input = run.input else {
      checkFlush(run)
      return
    }
    let unpublished = input.ids.filter { player.ledger.tasks[$0]?.wasAccepted != true }
    if program.hasSucceeded, !unpublished.isEmpty {
      world.reportViolation("\(program.name) ends with 0, and \(unpublished.count) tasks are lost")
    }
    if let path = program.value(of: "--failed-to"), !program.wasKilled {
      let lines = String(ofFile: path)?.split(separator: "\n") ?? []
      let saved = Set(lines.compactMap { Int($0.prefix(while: \.isNumber)) })
      for id in unpublished where !saved.contains(id) {
        world.reportViolation("\(program.name) has neither published task \(id) nor saved it")
      }
    }
    // The exit code of `publish --wait` is checked when the program ends.
    guard !program.wasKilled, run.signalCount == 0, !program.awaitsCompletions else { return }
    // A publisher with a spool succeeds even without a broker.
    let mustSucceed = program.has("--spool") || (!program.has("--confirm-timeout") && !player.hasFaults)
    if mustSucceed { checkExitCode(of: program, allowed: [ExitCode.ok]) }
  }

  /// Checks the exit code of `publish --flush-spool`.
  private func checkFlush(_ run: Player.ProgramRun) {
    let program = run.program
    guard program.has("--flush-spool"), run.signalCount == 0, program.fatalSignal == nil else { return }
    checkExitCode(of: program, allowed: player.hasFaults ? ExitCode.allowedWithFaults : [ExitCode.ok])
  }

  /// Checks that in each period, one of the machines with `--once-per` has published a task.
  ///
  /// Each machine that dies or loses its connection may have published the task too. Any other kind of fault
  /// disables the upper bound.
  func checkOncePerPublishes(of task: TaskRecord) {
    let publishCount = task.oncePerPublishCount
    guard publishCount > 0 else { return }
    let periodCount = oncePerPeriodCount
    if publishCount < periodCount, !player.hasFaults {
      world.reportViolation("task \(task.id) is published \(publishCount) times instead of \(periodCount)")
    }
    var maxCount = periodCount
    for event in player.story.events where event.action.isFault {
      switch event.action {
      case .kill, .cutConnections, .restart: maxCount += 1
      default: return
      }
    }
    if publishCount > maxCount, !player.broker.isSlow {
      world.reportViolation(
        "task \(task.id) is published \(publishCount) times, and \(maxCount) are explained")
    }
  }

  /// The number of periods in which publishers with `--once-per` ran; a gap of over an hour starts a new period.
  private var oncePerPeriodCount: Int {
    let starts = player.programs.map(\.program).filter { $0.has("--once-per") }.map(\.startTime)
    guard !starts.isEmpty else { return 0 }
    let gaps: [Time] = zip(starts, starts.dropFirst()).map { earlier, later in later - earlier }
    return 1 + gaps.count { $0 > .seconds(3600) }
  }
}
