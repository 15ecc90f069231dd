internal import Glibc
internal import WorkQueue

/// Observes a worker whose command line would use tasks up without doing them, and warns before, during and after its run.
final class LossAdvice {
  /// How long a person at a terminal has to stop the worker after a warning that tasks will be lost.
  private static let secondsToInterrupt: UInt32 = 5

  private let settings: Settings
  private let fieldAdvice: FieldAdvice
  private var newlineWarning: String?
  private var simulatedCount: Int = 0
  private var console: Console { settings.output.console }

  init(_ settings: Settings) {
    self.settings = settings
    fieldAdvice = FieldAdvice(settings)
  }

  /// Warns of a loss that the command line shows, and lets the worker look for the losses that only a task can show.
  func warnBeforeRun(options: inout Worker.Options) {
    guard !isCommandMissing(in: options) else {
      return warnOfLossAndWait(
        "no command given: tasks from \(options.quotedQueueNames) will be removed without being done")
    }
    // `--quiet` hides warnings, but does not lift a refusal.
    options.refusedPlaceholders = fieldAdvice.refusedPlaceholders
    guard !console.isQuiet else { return }
    let advice = CommandAdvice(settings)
    if let reason = advice.reasonForLoss { return warnOfLossAndWait(reason) }
    let delay: Duration = Console.stderrIsTerminal ? .seconds(Self.secondsToInterrupt) : .zero
    options.unreplacedPlaceholders = fieldAdvice.placeholders
    options.unreplacedFieldDelay = delay
    guard advice.skipsUnterminatedLine else { return }
    newlineWarning = advice.unterminatedLineWarning
    options.needsOnlyFirstNewline = !advice.hasReadLoop
    options.missingNewlineDelay = delay
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .attemptEnded(_, let result) where result.runResult == .simulated && !result.isOrphaned:
      simulatedCount += 1
    case .missingNewline: if let newlineWarning { warnOfLoss(newlineWarning) }
    case .unreplacedField(let placeholder): warnOfLoss(fieldAdvice.warning(about: placeholder))
    default: break
    }
  }

  func warnAfterRun(options: Worker.Options) {
    guard isCommandMissing(in: options), simulatedCount > 0 else { return }
    console.alwaysWarn(
      "removed \(NumberFormat.taskCount(simulatedCount)) from \(options.quotedQueueNames) without doing "
        + "\(simulatedCount == 1 ? "it" : "them"): no command given")
  }

  /// Returns whether work is simulated although that was not requested, and the queue is not that of the tutorial.
  private func isCommandMissing(in options: Worker.Options) -> Bool {
    options.command == nil && !settings.work.isSimulationRequested
      && options.queues != [ConnectionSettings.defaultQueue]
  }

  /// Reports why tasks will be lost, and gives a person at a terminal the time to stop the worker.
  private func warnOfLossAndWait(_ reason: String) {
    warnOfLoss(reason)
    if Console.stderrIsTerminal { sleep(Self.secondsToInterrupt) }
  }

  /// Reports why tasks will be lost.
  ///
  /// At a terminal, the caller must delay the tasks by `secondsToInterrupt`, because the message promises that time.
  private func warnOfLoss(_ reason: String) {
    if Console.stderrIsTerminal {
      console.alwaysWarn(
        "\(reason); \(Console.stopInstruction) within \(Self.secondsToInterrupt) s to keep the tasks")
    } else {
      console.alwaysWarn(reason)
    }
  }

}
