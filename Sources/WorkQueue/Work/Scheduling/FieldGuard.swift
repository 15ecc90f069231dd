internal import AMQP

/// Checks whether the worker's first task has a field whose placeholder reaches the command as it is.
///
/// A command such as `rm -f {file}` succeeds without `--fields`, and would use up every task.
struct FieldGuard {
  /// The texts in braces that stop the worker, which are empty once a task may start.
  private var placeholders: [String]

  init(_ options: Worker.Options) { placeholders = options.unreplacedPlaceholders }

  /// Takes note of the next task to start, and returns why the worker must stop instead; nil if the task may start.
  mutating func inspect(_ task: HeldTask) -> StopReason? {
    guard !placeholders.isEmpty else { return nil }
    if let placeholder = TaskFields.first(of: placeholders, in: task.message.body) {
      return .unreplacedField(placeholder: placeholder)
    }
    placeholders = []
    return nil
  }
}
