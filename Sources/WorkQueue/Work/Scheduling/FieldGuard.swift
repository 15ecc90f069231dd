package import AMQP
internal import SystemSupport

/// Checks whether the worker's first task has a field whose placeholder reaches the command as it is.
///
/// A command such as `rm -f {file}` succeeds without `--fields`. If the command cannot see its task at all, the guard
/// refuses to run it. Otherwise the guard warns, and delays the task. As with `NewlineGuard`, the delay lets a user at a
/// terminal stop the worker while the task is still unacknowledged.
package struct FieldGuard {
  /// The placeholders that cause a warning, which are empty after the first task.
  private var placeholders: [String]
  /// The placeholders that stop the worker, which are empty once a task may start.
  private var refusedPlaceholders: [String]
  private let delay: Duration
  /// The time before which no task may start.
  private(set) var earliestStart: Instant = .past

  init(_ options: Worker.Options) {
    placeholders = options.unreplacedPlaceholders
    refusedPlaceholders = options.refusedPlaceholders
    delay = options.unreplacedFieldDelay
  }

  /// Returns why a command that cannot see the body must not run with these placeholders; nil if the command may run.
  package static func refusal(of placeholders: [String], firstTask message: Message) -> String? {
    guard let name = TaskFields.first(of: placeholders, in: message.body) else { return nil }
    guard !mayFillIn(name, fromVariablesOf: message) else { return nil }
    return
      "cannot run the command: -I does not replace '{\(name.sanitized)}', so the command would not see its task "
      + "(for a field, use --fields instead of -I; if the command is right, add --stdin)"
  }

  /// Returns whether a command may fill in a placeholder itself: from any header of the publisher, or from an id that
  /// has the field's value.
  private static func mayFillIn(_ placeholder: String, fromVariablesOf message: Message) -> Bool {
    let properties: Message.Properties = message.properties
    let hasPublisherHeader: Bool = (properties.headers?.entries ?? []).contains {
      !isAutomaticHeader($0.name)
    }
    if hasPublisherHeader { return true }
    guard let field = try? TaskFields(body: message.body, neededFor: nil).field(for: placeholder) else {
      return false
    }
    return [properties.messageID, properties.correlationID].contains { $0?.octets == field.value }
  }

  /// Returns whether workq or RabbitMQ adds a header unasked, as `publish` does with the trace context of a CI system.
  private static func isAutomaticHeader(_ name: String) -> Bool {
    name.hasPrefix(TaskHeaders.prefix) || TaskHeaders.isBrokerHeader(name)
      || [TraceContext.parentHeader, TraceContext.stateHeader].contains(name)
  }

  /// Takes note of the next task to start, and reports `unreplacedField` if it is the first task and has such a field.
  ///
  /// - Returns: Why the worker must stop without starting the task; nil if the task may start at `earliestStart`.
  mutating func inspect(_ task: HeldTask, now: Instant, report: (WorkerEvent) -> Void) -> StopReason? {
    if !refusedPlaceholders.isEmpty {
      if let reason = Self.refusal(of: refusedPlaceholders, firstTask: task.message) {
        return .unrunnable(reason, isTemporary: false)
      }
      refusedPlaceholders = []
    }
    guard !placeholders.isEmpty else { return nil }
    if let placeholder = TaskFields.first(of: placeholders, in: task.message.body) {
      earliestStart = now + delay
      report(.unreplacedField(placeholder: placeholder))
    }
    placeholders = []
    return nil
  }
}
