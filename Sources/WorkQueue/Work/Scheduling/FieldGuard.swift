/// Stops the worker before a task that has a field whose placeholder would reach the command as it is.
///
/// A command such as `rm -f {file}` succeeds without `--fields`, and would use up every task. The first task usually shows
/// that, but is not enough: up to RabbitMQ 4.2, repeated refusals move it to the tail of a quorum queue, and the next task
/// may lack the field (`FieldGuardTests`).
struct FieldGuard {
  let placeholders: [String]

  /// Returns why the worker must stop instead of starting a task; nil if the task may start.
  func stopReason(before task: HeldTask) -> StopReason? {
    guard !placeholders.isEmpty else { return nil }
    return TaskFields.first(of: placeholders, in: task.message.body).map { .unreplacedField(placeholder: $0) }
  }
}
