/// What the records of the `QueueRegistry` add up to.
package struct RegistryContents: Equatable, Sendable {
  /// The retry queues and failed queues of each work queue.
  package internal(set) var entries: QueueRegistry.Entries = [:]
  /// The queues of `publish --delay`, whose work queues need not be in `entries`.
  private var delayQueues: Set<DelayQueue> = []
  /// The work queues whose `QUEUE.failed` was created by its name, and so may be missing from `entries`.
  package private(set) var ownersOfCreatedFailedQueues: Set<String> = []

  package init() {}

  /// Returns the names of the delay queues that may have tasks at `now`, in seconds since 1970, by their work queues.
  package func delayQueueNames(at now: Int) -> QueueRegistry.Entries {
    var names: QueueRegistry.Entries = [:]
    for queue in delayQueues where !queue.wereAllTasksDueLongAgo(at: now) {
      names[queue.workQueue, default: []].insert(queue.name)
    }
    return names
  }

  /// Returns whether a retry queue, a delay queue or `QUEUE.converting` is listed, whose tasks belong in a work queue.
  package func mayHoldTasks(for workQueue: String, at now: Int) -> Bool {
    let roles = entries[workQueue, default: []].map { QueueFamily.Member(parsingName: $0).role }
    return roles.contains { $0 != .failed } || delayQueueNames(at: now)[workQueue] != nil
      || entries[RelatedQueueNames(of: workQueue).conversionQueue] != nil
  }

  /// Returns whether a record would add nothing.
  func contains(_ record: RegistryRecord) -> Bool {
    switch record {
    case .workQueue(let workQueue): entries[workQueue] != nil
    case .relatedQueue(let name, let workQueue): entries[workQueue]?.contains(name) == true
    case .delayQueue(let queue): delayQueues.contains(queue)
    case .createdFailedQueue(let workQueue): ownersOfCreatedFailedQueues.contains(workQueue)
    case .removal: false
    }
  }

  mutating func apply(_ record: RegistryRecord) {
    switch record {
    case .workQueue(let workQueue): if entries[workQueue] == nil { entries[workQueue] = [] }
    case .relatedQueue(let name, let workQueue): entries[workQueue, default: []].insert(name)
    case .delayQueue(let queue): delayQueues.insert(queue)
    case .createdFailedQueue(let workQueue): ownersOfCreatedFailedQueues.insert(workQueue)
    case .removal(let workQueue):
      entries[workQueue] = nil
      ownersOfCreatedFailedQueues.remove(workQueue)
    }
  }
}
