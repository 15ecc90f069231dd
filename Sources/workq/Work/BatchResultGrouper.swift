internal import WorkQueue

/// Collects the result messages of tasks that end together in a batch, and merges equal messages into one line.
final class BatchResultGrouper {
  private struct Group {
    let message: WorkReport.ResultMessage
    /// The title of the line if the group gets no second task.
    let firstTaskTitle: String
    var taskNumbers: [Int]
  }

  private var groups: [Group] = []

  func add(_ message: WorkReport.ResultMessage, of task: HeldTask) {
    if let index = groups.firstIndex(where: { $0.message == message }) {
      groups[index].taskNumbers.append(task.number)
    } else {
      let title = message.title(for: task)
      groups.append(Group(message: message, firstTaskTitle: title, taskNumbers: [task.number]))
    }
  }

  /// Removes all groups, and returns a line for each, such as "[1-500] 500 tasks: done in 3 s".
  func takeLines() -> [WorkReport.ResultMessage] {
    defer { groups = [] }
    return groups.map { (group) -> WorkReport.ResultMessage in
      let numbers = group.taskNumbers.sorted()
      // The range may include tasks of other groups.
      let range = "[\(numbers[0])-\(numbers[numbers.count - 1])]"
      let title = numbers.count == 1 ? group.firstTaskTitle : "\(range) \(numbers.count) tasks"
      return group.message.prefixed(withTitle: title)
    }
  }
}
