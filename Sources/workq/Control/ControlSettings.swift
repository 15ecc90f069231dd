internal import AMQP
internal import WorkQueue

/// What `workq ps`, `cancel` and `pause` do.
struct ControlSettings: Equatable {
  /// The only worker to show, by its host, or "host:pid".
  var workerFilter: String?
  /// The task to cancel, by the beginning of its id.
  var taskIDPrefix: String?
  /// How long to wait for the command of a cancelled task to end.
  var cancelTimeout = Duration.seconds(30)
  /// How long to wait for running tasks before a pause; nil means no limit.
  var pauseTimeout: Duration?
  /// Whether a pause ignores consumers that do not answer.
  var ignoresUnresponsiveConsumers = false
  /// What runs while the workers pause.
  var pauseCommand: [String] = []
}

extension QueueWorkers {
  /// What a warning says of the consumers that do not answer; nil when there are none.
  var unresponsiveConsumersWarning: String? {
    guard unresponsiveConsumerCount > 0 else { return nil }
    let consumers =
      unresponsiveConsumerCount == 1
      ? "1 consumer does not answer" : "\(unresponsiveConsumerCount) consumers do not answer"
    return
      "\(consumers) (another program, a worker that has just started, --no-control, or no permission for '\(queue).worker.*')"
  }
}

/// The running tasks of a queue, for the shells' completions.
enum RunningTasks {
  private static let timeout = Duration.seconds(1)

  /// Their ids, and what they are; none when the broker does not answer soon.
  static func shellCompletions(_ settings: Settings) -> [(String, summary: String)] {
    var (settings, tasks) = (settings, [(String, summary: String)]())
    (settings.output.isQuiet, settings.output.isVerbose) = (true, false)
    settings.connection.totalConnectTimeout = timeout
    // A shell shows nothing of a failure.
    try? settings.withConnection(for: "completion") { link, _ in
      let queue = try settings.hasExplicitQueue ? settings.connection.queueNames(settings.operands)[0] : nil
      tasks = try QueueWorkers.collect(forQueue: queue, on: &link).flatMap(\.replies).flatMap { answer in
        answer.tasks.compactMap { task in
          task.messageID.map {
            ($0, "\(TaskLineFormatter.displayName(forBody: Array(task.bodyPrefix.utf8))) on \(answer.host)")
          }
        }
      }
    }
    return tasks
  }
}
