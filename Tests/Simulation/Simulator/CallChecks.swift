import Glibc

/// What `workq call` promises, and the workers that answer.
extension Checks {
  /// Each line that a caller prints is the answer to its own task, and empty if there is none.
  func checkCaller(_ run: Player.ProgramRun) {
    guard case .run(_, _, _, let input?) = run.action else { return }
    let program = run.program
    var lines = program.output.split(separator: 0x0a, omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    lines.removeLast()  // what follows the last newline: nothing, or a part of a line
    for (offset, line) in lines.enumerated() where !line.isEmpty && line != "answer \(input.first + offset)" {
      world.reportViolation("\(program.name) prints '\(line)' for task \(input.first + offset)")
    }
    let (count, answered) = (input.last - input.first + 1, lines.count { !$0.isEmpty })
    if program.waitStatus == 0, answered < count {
      world.reportViolation("\(program.name) ends with 0, and has \(answered) of \(count) answers")
    }
    guard program.waitStatus & 0x7f == 0 else {
      if program.waitStatus & 0x7f != SIGKILL, run.signalCount == 0 {
        world.reportViolation("\(program.name) has died of signal \(program.waitStatus & 0x7f)")
      }
      return
    }
    let allowed: Set<Int32> =
      player.hasFaults || run.signalCount > 0 ? [0, 1, 69, 75] : answered == count ? [0] : [1]
    if !allowed.contains(program.exitCode) {
      world.reportViolation("\(program.name) ends with \(program.exitCode)")
    }
    guard !player.hasFaults, run.signalCount == 0 else { return }
    for (offset, line) in lines.enumerated() where line.isEmpty {
      checkFailure(of: input.first + offset, program)
    }
  }

  /// A call fails if its task does for the last time, or takes too long.
  private func checkFailure(of id: Int, _ caller: Program) {
    guard let task = player.ledger.tasks[id], let last = task.runs.last else { return }
    // The caller's clock starts when it sends the task.
    let end = task.acceptTime + timeout(of: caller) - .seconds(2)
    if task.runs.contains(where: { $0.result == .succeeded && $0.endTime < end }) {
      world.reportViolation("\(caller.name) gets no answer to task \(id), which was done in time")
    }
    let attempts = last.program.number(of: "--max-attempts") ?? 5
    guard last.result == .failed || last.result == .crashed, !last.program.has("park"),
      task.behaviour.retryInSeconds == 0,
      task.runs.count < attempts
    else { return }
    let first = last.program.time(of: "--retry-delay") ?? .seconds(10)
    let delay = Time(nanoseconds: first.nanoseconds << (task.runs.count - 1))
    // It may wait behind others.
    if last.endTime + delay < end, task.goneTime < end {
      world.reportViolation(
        "\(caller.name) hears that task \(id) has failed after \(task.runs.count) of \(attempts) attempts")
    }
  }

  private func timeout(of caller: Program) -> Time { caller.time(of: "--timeout") ?? .seconds(30) }

  /// As many calls as `-j` says wait together, none for longer than `--timeout`.
  func watchTime(ofCaller run: Player.ProgramRun) {
    guard run.program.arguments.first == "call", case .run(_, _, _, let input?) = run.action else { return }
    let turns = (input.last - input.first) / (run.program.number(of: "-j") ?? 1) + 2
    let time = Time(nanoseconds: timeout(of: run.program).nanoseconds * Int64(turns)) + .seconds(10)
    world.schedule(after: time) { [world] in
      guard !run.program.hasEnded else { return }
      world.reportViolation("\(run.program.name) waits for more than \(time.text) s")
      run.program.kill()
    }
  }

  /// A call is dropped only when nobody waits for the answer any more.
  func checkDropped(_ delivery: UnackedDelivery) {
    let caller = player.broker.channel(forReplies: delivery.message.properties.replyTo)
    guard let task = delivery.message.task, task.isCall, caller?.receivesReplies == true,
      let program = delivery.consumer?.channel.connection.program, !program.has("drop")
    else { return }
    world.reportViolation("\(program.name) drops task \(task.id), and its caller waits")
  }
}
