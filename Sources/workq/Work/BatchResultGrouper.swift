internal import WorkQueue

/// Collects the result messages of tasks that end together in a batch, and merges equal messages into one line.
final class BatchResultGrouper {
  private struct Group {
    let message: WorkReport.ResultMessage
    /// The title of the line if the group gets no second task.
    let firstTaskTitle: String
    /// The range from the lowest to the highest task number, which may include tasks of other groups.
    var taskNumbers: ClosedRange<Int>
    var count: Int = 1
  }

  private var groups: [Group] = []

  func add(_ message: WorkReport.ResultMessage, of task: HeldTask) {
    guard let index = groups.firstIndex(where: { $0.message == message }) else {
      groups.append(
        Group(
          message: message, firstTaskTitle: message.title(for: task), taskNumbers: task.number...task.number))
      return
    }
    let numbers = groups[index].taskNumbers
    groups[index].taskNumbers = min(task.number, numbers.lowerBound)...max(task.number, numbers.upperBound)
    groups[index].count += 1
  }

  /// Removes all groups, and returns a line for each, such as "[1-500] 500 tasks: done in 3 s".
  func takeLines() -> [WorkReport.ResultMessage] {
    defer { groups = [] }
    return groups.map { (group) -> WorkReport.ResultMessage in
      let numbers = "[\(group.taskNumbers.lowerBound)-\(group.taskNumbers.upperBound)]"
      let title = group.count == 1 ? group.firstTaskTitle : "\(numbers) \(group.count) tasks"
      return group.message.prefixed(withTitle: title)
    }
  }
}
