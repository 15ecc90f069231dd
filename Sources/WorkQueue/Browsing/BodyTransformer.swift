internal import AMQP
internal import SystemSupport

/// Runs the command of `retry --through` for one task at a time, with the old body as stdin and the new body as stdout.
///
/// The command may take long, so each task is received only when it is its turn. Meanwhile the browser holds only the
/// tasks that its filter has not selected. If the command fails or prints nothing, the browser replaces the task by a
/// copy at the tail of the queue.
final class BodyTransformer {
  private let command: Command
  private let workQueue: String
  private let report: (QueueBrowser.Event) -> Void
  private let supervisor: CommandSupervisor<CommandRun>
  /// The task for which the command is running.
  private var currentTask: Delivery?
  /// Why the command could not be started for `currentTask`.
  private var startFailure: RunResult?
  /// How many tasks may be received at once, which is 1 plus the number of tasks skipped since the last command.
  private(set) var maxPrefetch: Int = 1

  init(_ options: Command.Options, workQueue: String, report: @escaping (QueueBrowser.Event) -> Void) {
    self.command = Command(options)
    self.workQueue = workQueue
    self.report = report
    supervisor = CommandSupervisor(
      options, concurrency: 1, outputSink: { report(.output($0, $1)) },
      reportUnstoppable: { report(.unstoppable($0)) })
    ProcessGroup.becomeSubreaper()
  }

  /// Whether a task awaits the result of its command, in which case no other task may be received.
  var isBusy: Bool { currentTask != nil }
  /// When to call `pollResult(readyDescriptors:)` if no descriptor becomes ready before.
  var nextDeadline: Instant { startFailure == nil ? supervisor.nextDeadline : .past }

  /// Starts the command for a task; `pollResult(readyDescriptors:)` also reports a failure to start it.
  func start(_ task: Delivery) {
    assert(!isBusy, "the command runs for one task at a time")
    currentTask = task
    maxPrefetch = 1
    do throws(RunResult) {
      let setup = Command.Setup(capturesStdout: true)
      let child = try command.start(ParkedTask(delivery: task, queueName: workQueue), setup: setup)
      // The new body may be as large as any broker allows.
      child.output.setStdoutLimit(Message.maxBodySize)
      supervisor.add(CommandRun(child))
    } catch {
      startFailure = error
    }
  }

  /// Records that the browser's filter has not selected a task.
  func recordSkippedTask() { maxPrefetch += 1 }

  func watch(on loop: inout EventLoop) { supervisor.watch(on: &loop) }

  /// Asks the running command to exit, so that its task stays in the queue.
  func interrupt() { supervisor.interruptAll() }

  /// Reads the command's output, and returns the task with its new body or its failure once the command has exited.
  func pollResult(readyDescriptors: DescriptorSet) -> (task: Delivery, result: Result<[UInt8], RunResult>)? {
    guard let task = currentTask else { return nil }
    supervisor.readOutput(readyDescriptors)
    reapChildren()
    stopCommandIfOutputIsUnusable()
    _ = supervisor.processDeadlines(at: .now) { $0.result == .exited(0) }
    let finishedRun = supervisor.drainAndTakeFinished(at: .now).first
    _ = supervisor.takeVanished(at: .now)
    guard let runResult = startFailure.take() ?? finishedRun?.result else { return nil }
    currentTask = nil
    guard runResult == .exited(0), let finishedRun else { return (task, .failure(runResult)) }
    if let failure = Self.failure(for: finishedRun.child.output) { return (task, .failure(failure)) }

    let oldBody = task.message.body
    var newBody = finishedRun.child.output.capturedStdout(upTo: .max)
    // Most commands end their output with a newline, which is kept only if the old body had a final newline, too.
    let newline = UInt8(ascii: "\n")
    if newBody.last == newline, oldBody.last != newline { newBody.removeLast() }
    if newBody.isEmpty && !oldBody.isEmpty { return (task, .failure(.noResult("it printed nothing"))) }
    return (task, .success(newBody))
  }

  /// Stops a command whose output can no longer become a body, because a command such as yes(1) never ends by itself.
  private func stopCommandIfOutputIsUnusable() {
    guard let run = supervisor.live.first, run.lifecycle.isRunning else { return }
    if let failure = Self.failure(for: run.child.output) { supervisor.stop(run, result: failure) }
  }

  /// Returns why the output cannot become a body, whatever the command writes later; nil if the output is usable so far.
  private static func failure(for output: CommandOutput) -> RunResult? {
    if output.isTruncated { return .outputTruncated }
    guard output.capturedStdoutSize > Message.maxBodySize else { return nil }
    return .noResult("its output is larger than \(Message.maxBodySize >> 20) MiB, the limit for a task")
  }

  /// Reaps the child processes that have exited, and reports the child processes that a signal has suspended.
  private func reapChildren() {
    while let change = ChildProcess.pollStateChange() {
      switch change {
      case .exited(let pid):
        let run = supervisor.reap(pid: pid)
        if run == nil { ChildProcess.reap(pid) }
      case .stopped(_, let signal): report(.commandStopped(signal: signal))
      }
    }
  }
}

/// A parked task, as its transform command sees it in the environment.
private struct ParkedTask: CommandTask {
  let delivery: Delivery
  let queueName: String
  var message: Message { delivery.message }
  var origin: (exchange: String, routingKey: String) { delivery.origin }
  var wasDelivered: Bool { delivery.isRedelivered }
  var number: Int { 1 }
  var attempt: Int { LastFailure(headers: message.properties.headers).attemptCount }
}
