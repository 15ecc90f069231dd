internal import SystemSupport

/// Announces that the worker's first task has a field whose placeholder reaches the command as it is, and delays the task.
///
/// A command such as `rm -f {file}` succeeds without `--fields`. As with `NewlineGuard`, the delay lets a user at a
/// terminal stop the worker while the task is still unacknowledged.
struct FieldGuard {
  /// The placeholders to look for, which are empty after the first task.
  private var placeholders: [String]
  private let delay: Duration
  /// The time before which no task may start.
  private(set) var earliestStart: Instant = .past

  init(_ options: Worker.Options) {
    placeholders = options.unreplacedPlaceholders
    delay = options.unreplacedFieldDelay
  }

  /// Takes note of the next task to start, and reports `unreplacedField` if it is the first task and has such a field.
  mutating func inspect(body: [UInt8], now: Instant, report: (WorkerEvent) -> Void) {
    guard !placeholders.isEmpty else { return }
    defer { placeholders = [] }
    guard let placeholder = TaskFields.first(of: placeholders, in: body) else { return }
    earliestStart = now + delay
    report(.unreplacedField(placeholder: placeholder))
  }
}
