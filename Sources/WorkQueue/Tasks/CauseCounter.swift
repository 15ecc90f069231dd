/// Counts errors by their cause, whose id is the hash of their `ErrorPattern`.
///
/// A task's text can occur in its error by chance, as the task "22" does in "curl: (22)". That shows when a task without
/// this text has the same error. All tasks with that error then count for it, in whichever order they have come.
struct CauseCounter {
  private var taskCountsByID: [Int: Int] = [:]
  /// For each error that has contained its task's text so far, by the id that it would have otherwise: where it is counted.
  private var ownTextCounts: [Int: (id: Int, taskCount: Int)] = [:]

  func taskCount(ofCause id: Int) -> Int { taskCountsByID[id] ?? 0 }

  /// Counts an error, whose pattern still has the task's text.
  ///
  /// - Returns: The id of its cause, and whether that cause has taken tasks from another one.
  mutating func add(_ pattern: ErrorPattern, ofTask body: [UInt8]) -> (id: Int, hasMovedTasks: Bool) {
    let plainID: Int = pattern.id
    let id: Int = taskCount(ofCause: plainID) > 0 ? plainID : pattern.markingOwnTexts(of: body).id
    taskCountsByID[id, default: 0] += 1
    guard id == plainID else {
      let earlier: (id: Int, taskCount: Int) = ownTextCounts[plainID] ?? (id, 0)
      if earlier.id == id { ownTextCounts[plainID] = (id, earlier.taskCount + 1) }
      return (id, false)
    }
    guard let moved = ownTextCounts.removeValue(forKey: plainID) else { return (id, false) }
    taskCountsByID[moved.id, default: 0] -= moved.taskCount
    taskCountsByID[id, default: 0] += moved.taskCount
    assert(taskCount(ofCause: moved.id) >= 0, "a cause cannot lose more tasks than it has")
    return (id, true)
  }
}
