internal import AMQP
internal import SystemSupport

/// Runs a command for one parked task after the other, which corrects the body: that is its stdin, and the new one its stdout.
///
/// The command may take long, so that each task is taken when it is its turn, and none is held meanwhile but those that are not
/// selected. If the command fails or prints nothing, a copy at the queue's end replaces the task.
final class BodyTransformer {
  private let command: Command
  private let workQueue: String
  private let report: (QueueBrowser.Event) -> Void
  private let runs: CommandSupervisor<CommandRun>
  private var task: Delivery?
  /// Why the command could not be started.
  private var startFailure: RunResult?
  /// How many tasks may be received at once: more only after as many that are not selected.
  private(set) var maxPrefetch = 1

  init(_ command: Command.Options, workQueue: String, report: @escaping (QueueBrowser.Event) -> Void) {
    (self.command, self.workQueue, self.report) = (Command(command), workQueue, report)
    runs = CommandSupervisor(
      command, concurrency: 1, outputSink: { report(.output($0, $1)) },
      reportUnstoppable: { report(.unstoppable(pid: $0)) })
  }

  /// Whether the command runs: no other task is received meanwhile.
  var isBusy: Bool { task != nil }
  var nextDeadline: Instant { startFailure == nil ? runs.nextDeadline : .past }

  func start(_ task: Delivery) {
    (self.task, maxPrefetch) = (task, 1)
    do throws(RunResult) {
      runs.add(
        CommandRun(try command.start(ParkedTask(delivery: task, queueName: workQueue), capturesStdout: true)))
    } catch { startFailure = error }
  }

  func recordSkippedTask() { maxPrefetch += 1 }

  func watch(on loop: inout EventLoop) { runs.watch(on: &loop) }

  /// Asks the command to end: its task stays.
  func interrupt() { runs.interruptAll() }

  /// The task whose command has ended, and its new body, or why there is none; nil while it runs.
  func pollResult(ready: DescriptorSet) -> (task: Delivery, result: Result<[UInt8], RunResult>)? {
    guard let task else { return nil }
    runs.readOutput(ready)
    while let change = ChildProcess.pollStateChange() {
      switch change {
      case .exited(let pid): if runs.reap(pid: pid) == nil { ChildProcess.reap(pid) }
      case .stopped(_, let signal): report(.commandStopped(signal: signal))
      }
    }
    _ = runs.processDeadlines(at: .now)
    let run = runs.drainAndTakeFinished().first
    guard let outcome = startFailure.take() ?? run?.result else { return nil }
    self.task = nil
    guard outcome == .exited(0), let run else { return (task, .failure(outcome)) }
    var body = run.child.output.capturedStdout(upTo: .max)
    let (newline, old) = (UInt8(ascii: "\n"), task.message.body)
    // Most commands end their output by a newline.
    if body.last == newline, old.last != newline { body.removeLast() }
    guard !body.isEmpty || old.isEmpty else { return (task, .failure(.noResult("it printed nothing"))) }
    return (task, .success(body))
  }
}

/// A parked task, as the command learns of it.
private struct ParkedTask: CommandTask {
  let delivery: Delivery
  let queueName: String
  var message: Message { delivery.message }
  var origin: (exchange: String, routingKey: String) { delivery.origin }
  var wasDelivered: Bool { delivery.isRedelivered }
  var number: Int { 1 }
  var attempt: Int { LastFailure(headers: message.properties.headers).attemptCount }
}
