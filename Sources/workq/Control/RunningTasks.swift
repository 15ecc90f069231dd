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
      let replies = try QueueWorkers.collect(forQueue: queue, on: &connection).flatMap(\.replies)
      candidates = replies.flatMap { reply in
        reply.tasks.compactMap { task in
          task.messageID.map {
            ($0, "\(task.name(width: TaskName.logWidth)) on \(reply.host)")
          }
        }
      }
    }
    return candidates
  }
}
