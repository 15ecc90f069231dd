internal import WorkQueue

/// One queue of a family, with the filter that selects the chosen tasks of the family's work queue in it.
struct SearchedQueue {
  let workQueue: String
  let snapshot: QueueSnapshot
  var filter: TaskFilter

  /// Narrows the user's filter to the tasks of `workQueue`, because work queues can share a failed queue of any name.
  init(_ snapshot: QueueSnapshot, of workQueue: String, settings: Settings) {
    self.workQueue = workQueue
    self.snapshot = snapshot
    filter = settings.filter
    guard snapshot.member.role == .failed else { return }
    filter.workQueue = workQueue
    // Any other dead-letter queue may be a work queue, too, whose own tasks name no origin.
    filter.includesUnknownOrigin = settings.queueFamily.isOwnFailedQueue(name, of: workQueue)
  }

  var name: String { snapshot.member.name }
  var role: QueueFamily.Role { snapshot.member.role }

  func browserOptions(for purpose: QueueBrowser.Purpose) -> QueueBrowser.Options {
    var options = QueueBrowser.Options(
      purpose, from: name, isFailedQueue: role == .failed || RelatedQueueNames.isFailedQueue(name))
    options.filter = filter
    return options
  }
}
