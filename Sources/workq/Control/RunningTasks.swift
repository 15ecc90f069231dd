internal import WorkQueue

/// Finds the tasks that workers have, so that a shell can complete their ids.
enum RunningTasks {
  /// Asks the workers for their tasks, and returns each message id with the shortened body and the worker's host.
  ///
  /// The result is empty after any error, such as a broker that does not accept the connection within a second.
  static func shellCompletions(_ settings: Settings) -> [(String, summary: String)] {
    var candidates: [(String, summary: String)] = []
    // Errors are ignored, because a shell does not show them while it completes a word.
    try? settings.forShellCompletion.withConnection(for: "completion") { connection, _ in
      let queue = try settings.hasExplicitQueue ? settings.connection.queueNames(settings.operands)[0] : nil
      for reply in try QueueWorkers.collect(forQueue: queue, on: &connection).flatMap(\.replies) {
        for task in reply.tasks {
          guard let id = task.messageID else { continue }
          candidates.append((id, "\(task.name(width: TaskName.logWidth)) on \(reply.host)"))
        }
      }
    }
    return candidates
  }
}
