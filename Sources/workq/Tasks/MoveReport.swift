internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Shows the progress and the warnings of a `QueueBrowser` that moves tasks.
final class MoveReport {
  /// The shortest time between two redraws of the progress line.
  private static let progressInterval: Duration = .milliseconds(200)
  /// The progress line shows the rate and the remaining time only after this number of seconds.
  private static let minSecondsForEstimate: Double = 0.5

  private let source: String
  private let console: Console
  private let startTime: Instant = .now
  private var nextProgressTime: Instant = .now

  init(source: String, console: Console) {
    self.source = source
    self.console = console
  }

  func handle(_ event: QueueBrowser.Event) {
    switch event {
    case .lookInterrupted: assertionFailure("a move is no look")
    case .waitingForLock:
      ReportingBrowser.reportWait(for: source, to: console)
    case .moved(let count, let goal):
      guard nextProgressTime.hasPassed else { return }
      nextProgressTime = .after(Self.progressInterval)
      guard Console.stderrSupportsRedraw, !console.isQuiet else { return }
      ProgressLine.draw(Self.progressLine(movedCount: count, of: goal, after: Instant.now - startTime))
    case .transformFailed(let body, let reason):
      console.warning("\(TaskName.forLog(body)): not retried: \(reason)")
    case .output(let stream, let bytes):
      console.relay(bytes, to: stream)
    case .commandStopped(SIGTTIN), .commandStopped(SIGTTOU):
      console.warning(
        "the command is suspended: it tried to use the terminal (\(Console.stopInstruction), and use a command that "
          + "asks no questions)")
    case .commandStopped:
      console.warning("the command was suspended by a signal (to continue it, send SIGCONT)")
    case .unstoppable(let process):
      console.warning(process.message)
    case .outbox(.connected):
      break
    case .outbox(let event):
      OutboxReport.report(event, to: console)
    case .stopping(let unconfirmedCount):
      console.warning(
        unconfirmedCount > 0
          ? "stopping: \(NumberFormat.taskCount(unconfirmedCount)) not confirmed yet"
            + Console.interruptHint("again to stop now")
          : "stopping")
    }
  }

  /// Returns the text of the progress line, such as "120 of 500 moved, 95/s, 4 s left".
  private static func progressLine(movedCount: Int, of goal: Int, after elapsed: Duration) -> String {
    let text = "\(NumberFormat.grouped(movedCount)) of \(NumberFormat.grouped(goal)) moved"
    let seconds = elapsed / .seconds(1)
    guard seconds >= minSecondsForEstimate, movedCount > 0 else { return text }
    let rate = Double(movedCount) / seconds
    let remainingTime = Duration.seconds((Double(goal - movedCount) / rate).rounded())
    return "\(text), \(NumberFormat.rate(rate)), \(remainingTime.formatted) left"
  }
}
