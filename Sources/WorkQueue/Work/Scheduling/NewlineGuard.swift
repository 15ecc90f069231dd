internal import SystemSupport

/// Announces the first task whose last line the command would skip, and delays the start of that task.
///
/// A shell's `while read` ignores a last line without a newline, and the script then succeeds. The delay lets
/// a user at a terminal stop the worker while the task is still unacknowledged.
struct NewlineGuard {
  private enum State {
    /// No task without a final newline was about to start yet.
    case watching(delay: Duration)
    /// The warning was reported, and no task starts before this time.
    case delaying(until: Instant)
    case inactive
  }

  private let mode: Command.Options.Mode
  private let needsOnlyFirstNewline: Bool
  private var state: State

  init(_ options: Worker.Options) {
    mode = options.command?.mode ?? .perTask
    needsOnlyFirstNewline = options.needsOnlyFirstNewline
    state = options.missingNewlineDelay.map { .watching(delay: $0) } ?? .inactive
  }

  /// Takes note of the next task to start, and reports `missingNewline` if it is the first to be skipped.
  mutating func inspect(body: [UInt8], now: Instant, report: (WorkerEvent) -> Void) {
    switch state {
    case .watching(let delay) where reachesCommandUnterminated(body):
      state = .delaying(until: now + delay)
      report(.missingNewline)
    case .delaying(let deadline) where deadline <= now:
      state = .inactive
    case .watching, .delaying, .inactive:
      break
    }
  }

  /// The time before which no task may start.
  var earliestStart: Instant {
    guard case .delaying(let deadline) = state else { return .past }
    return deadline
  }

  private func reachesCommandUnterminated(_ body: [UInt8]) -> Bool {
    // A NUL ends a record for `read -d ''`.
    guard let last = body.last, last != UInt8(ascii: "\n"), last != 0 else { return false }
    if needsOnlyFirstNewline, body.contains(UInt8(ascii: "\n")) { return false }
    return switch mode {
    case .perTask: true
    // A batch terminates each task, except one that its format cannot represent, which runs alone.
    case .batch(let format, _, _): format.validationError(for: body) != nil
    case .resident: false
    }
  }
}
