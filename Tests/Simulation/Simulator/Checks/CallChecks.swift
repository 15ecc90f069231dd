/// The rules for `workq call`, and for the workers that reply to it.
extension Checks {
  private static let defaultCallTimeout = Time.seconds(30)
  private static let defaultRetryDelay = Time.seconds(10)

  /// Checks that each line that a caller prints is the reply to the task on that line of its input, or is empty.
  func checkCaller(_ run: Player.ProgramRun) {
    guard let input = run.input else { return }
    let program = run.program
    var lines = program.output.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    // The text after the last newline is either empty or an incomplete line.
    lines.removeLast()
    for (offset, line) in lines.enumerated() where !line.isEmpty && line != "answer \(input.first + offset)" {
      world.reportViolation("\(program.name) prints '\(line)' for task \(input.first + offset)")
    }
    let replyCount = lines.count { !$0.isEmpty }
    if program.hasSucceeded, replyCount < input.count {
      world.reportViolation("\(program.name) ends with 0, and has \(replyCount) of \(input.count) answers")
    }
    if let signal = program.fatalSignal {
      if !program.wasKilled, run.signalCount == 0 {
        world.reportViolation("\(program.name) has died of signal \(signal)")
      }
      return
    }
    if player.hasFaults || run.signalCount > 0 {
      checkExitCode(of: program, allowed: ExitCode.allowedWithFaults.union([ExitCode.tasksFailed]))
      return
    }
    checkExitCode(of: program, allowed: [replyCount == input.count ? ExitCode.ok : ExitCode.tasksFailed])
    for (offset, line) in lines.enumerated() where line.isEmpty {
      checkMissingReply(toTask: input.first + offset, of: program)
    }
  }

  /// Checks that a call without a reply has either used up its attempts or run out of time.
  private func checkMissingReply(toTask id: Int, of caller: Program) {
    guard let task = player.ledger.tasks[id], let last = task.runs.last else { return }
    // The caller's timeout starts when it publishes the task, which is before a queue accepts the task.
    let deadline = task.acceptTime + timeout(of: caller) - .seconds(2)
    if task.runs.contains(where: { $0.result == .succeeded && $0.endTime < deadline }) {
      world.reportViolation("\(caller.name) gets no answer to task \(id), which was done in time")
    }
    let attempts = last.program.maxAttempts
    guard last.isRetryableFailure, !last.program.has("park"), task.behaviour.retryInSeconds == 0,
      task.runs.count < attempts
    else { return }
    let firstDelay = last.program.time(of: "--retry-delay") ?? Self.defaultRetryDelay
    let delay = Time(nanoseconds: firstDelay.nanoseconds << (task.runs.count - 1))
    // A retry that was still in a queue at the deadline may have waited behind other tasks.
    if last.endTime + delay < deadline, task.goneTime < deadline {
      world.reportViolation(
        "\(caller.name) hears that task \(id) has failed after \(task.runs.count) of \(attempts) attempts")
    }
  }

  private func timeout(of caller: Program) -> Time { caller.time(of: "--timeout") ?? Self.defaultCallTimeout }

  /// Reports and kills a caller that runs for longer than its calls can take; does nothing for other programs.
  ///
  /// As many calls as `-j` says wait at the same time, each for at most `--timeout`.
  func scheduleTimeLimit(forCaller run: Player.ProgramRun) {
    guard run.program.subcommand == "call", let input = run.input else { return }
    let rounds = (input.count - 1) / run.program.concurrency + 2
    let time = Time(nanoseconds: timeout(of: run.program).nanoseconds * Int64(rounds)) + .seconds(10)
    world.schedule(after: time) { [world] in
      guard !run.program.hasEnded else { return }
      world.reportViolation("\(run.program.name) waits for more than \(time.text) s")
      run.program.kill()
    }
  }

  /// Checks that a worker drops a call only if its caller is gone, unless the worker was told to drop failed tasks.
  func checkDropped(_ delivery: UnackedDelivery) {
    let caller = player.broker.channel(forReplies: delivery.message.properties.replyTo)
    guard let task = delivery.message.task, task.isCall, caller?.receivesReplies == true,
      let program = delivery.program, !program.has("drop")
    else { return }
    world.reportViolation("\(program.name) drops task \(task.id), and its caller waits")
  }
}
