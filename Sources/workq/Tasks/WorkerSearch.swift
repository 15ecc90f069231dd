internal import AMQP
internal import WorkQueue

/// Searches the running tasks of a queue for `peek --all`, as far as the replies of its workers permit.
struct WorkerSearch {
  private enum Match {
    case yes
    case no
    /// The worker tells too little of the task.
    case unknown
  }

  /// The running tasks that the filter chooses, the oldest first.
  private(set) var tasks: [ControlTaskInfo] = []
  /// The tasks that could not be searched, as phrases for a message.
  private(set) var gaps: [String] = []

  /// Asks the workers on a further connection, because an alarm blocks a connection that has published a request.
  init(queue: String, filter: TaskFilter, idSelection: IDSelection, near connection: Connection) {
    let workers: QueueWorkers
    do throws(AMQPError) {
      var ownConnection = try connection.openAnother()
      defer { ownConnection.close() }
      workers = try QueueWorkers.collect(forQueue: queue, on: &ownConnection)[0]
    } catch {
      gaps = ["running and prefetched tasks (cannot ask the workers: \(error.detail))"]
      return
    }
    let runningTasks = workers.replies.flatMap(\.tasks).filter { $0.state != .prefetched }
    var unknownCount = max(0, workers.runningCount - runningTasks.count)
    for task in runningTasks.sorted(by: { $0.elapsed > $1.elapsed })
    where idSelection.includes(task.messageID) {
      switch Self.match(task, filter: filter) {
      case .yes: tasks.append(task)
      case .unknown: unknownCount += 1
      case .no: break
      }
    }
    let prefetchedCount = workers.replies.reduce(0) { $0 + $1.prefetchedCount }
    if prefetchedCount > 0 {
      gaps.append("\(NumberFormat.taskCount(prefetchedCount)) that workers have prefetched")
    }
    if unknownCount > 0 {
      gaps.append("\(NumberFormat.taskCount(unknownCount)) running, of which workers tell too little")
    }
    if workers.unresponsiveConsumerCount > 0 { gaps.append("the tasks of consumers that do not answer") }
    if workers.replies.contains(where: \.retriesByBroker) {
      gaps.append("the retries of --retry-by broker")
    }
  }

  /// Applies `--grep` and `--match` to a reply, which has no headers, no earlier error, and only the ends of a long body.
  private static func match(_ task: ControlTaskInfo, filter: TaskFilter) -> Match {
    var textFilter = TaskFilter()
    textFilter.requiredTexts = filter.requiredTexts
    let hasTexts = [Array(task.bodyPrefix.utf8), task.knownBody].contains {
      textFilter.includes(Message(body: $0))
    }
    if hasTexts { return filter.requiredHeaders.isEmpty ? .yes : .unknown }
    return task.hasWholeBody && task.attempt == 1 ? .no : .unknown
  }
}
