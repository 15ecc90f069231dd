import Glibc

/// What `workq publish` promises.
extension Checks {
  func checkPublisher(_ run: Player.ProgramRun) {
    let program = run.program
    guard case .run(_, _, _, let input?) = run.action else { return checkFlush(run) }
    let accepted = (input.first...input.last).count { player.ledger.tasks[$0]?.wasAccepted == true }
    let count = input.last - input.first + 1
    if program.waitStatus == 0, accepted < count {
      world.reportViolation("\(program.name) ends with 0, and \(count - accepted) tasks are lost")
    }
    if let path = program.value(of: "--failed-to"), program.waitStatus & 0x7f != SIGKILL {
      let lines = String(ofFile: path)?.split(separator: "\n") ?? []
      let saved = Set(lines.compactMap { Int($0.prefix(while: \.isNumber)) })
      for id in input.first...input.last
      where player.ledger.tasks[id]?.wasAccepted != true && !saved.contains(id) {
        world.reportViolation("\(program.name) has neither published task \(id) nor saved it")
      }
    }
    if program.has("--wait=3h") { return checkWaitingPublisher(run, input) }
    // With a spool, it needs no broker.
    let isPatient = !program.has("--confirm-timeout") && !player.hasFaults || program.has("--spool")
    if program.waitStatus != 0, program.waitStatus & 0x7f != SIGKILL, run.signalCount == 0, isPatient {
      world.reportViolation("\(program.name) ends with \(program.exitCode)")
    }
  }

  /// One that waits for the ends of its tasks hears of all, and of the right ones.
  private func checkWaitingPublisher(_ run: Player.ProgramRun, _ input: Story.Tasks) {
    let program = run.program
    guard program.waitStatus & 0x7f != SIGKILL, run.signalCount == 0 else { return }
    let undone = (input.first...input.last).filter { player.ledger.tasks[$0]?.successCount ?? 0 == 0 }
    if program.waitStatus == 0, let first = undone.first {
      world.reportViolation("\(program.name) ends with 0, and task \(first) is not done")
    }
    let allowed: Set<Int32> = player.hasFaults ? [0, 1, 3, 69, 75] : undone.isEmpty ? [0] : [1]
    if !allowed.contains(program.exitCode) {
      world.reportViolation("\(program.name) ends with \(program.exitCode)")
    }
  }

  /// One that only sends what is stored.
  private func checkFlush(_ run: Player.ProgramRun) {
    guard run.program.has("--flush-spool"), run.signalCount == 0, run.program.waitStatus & 0x7f == 0 else {
      return
    }
    let allowed: Set<Int32> = player.hasFaults ? [0, 69, 75] : [0]
    if !allowed.contains(run.program.exitCode) {
      world.reportViolation("\(run.program.name) ends with \(run.program.exitCode)")
    }
  }

  /// Of all machines that publish a task with `--once-per`, one does, each time; each that dies or loses its connection may have
  /// done so, too.
  func checkPublications(of task: TaskRecord) {
    guard task.oncePerPublishCount > 0 else { return }
    var (times, last) = (0, Time.seconds(-1e6))
    for run in player.programs where run.program.has("--once-per") {
      if run.program.startTime - last > .seconds(3600) { times += 1 }
      last = run.program.startTime
    }
    if task.oncePerPublishCount < times, !player.hasFaults {
      world.reportViolation(
        "task \(task.id) is published \(task.oncePerPublishCount) times instead of \(times)")
    }
    var most = times
    for event in player.story.events where event.action.isFault {
      switch event.action {
      case .kill, .cutConnections, .restart: most += 1
      default: return
      }
    }
    if task.oncePerPublishCount > most, !player.broker.isSlow {
      world.reportViolation(
        "task \(task.id) is published \(task.oncePerPublishCount) times, and \(most) are explained")
    }
  }
}
