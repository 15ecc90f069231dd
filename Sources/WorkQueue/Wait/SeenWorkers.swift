internal import AMQP

/// What a `WorkloadCounter` remembers from the replies of workers, which may have exited or fallen silent since.
///
/// A worker that is stopping or paused is not a consumer, so its tasks would vanish from the counts with its replies.
/// Such a worker is known by its control queue, which exists for as long as the worker is connected.
struct SeenWorkers {
  /// The retry queues and failed queues that the workers' options imply, by work queue.
  ///
  /// The registry lacks a queue if the worker that has created it may not write there, or has died a moment later.
  private(set) var impliedQueues: [String: Set<String>] = [:]
  /// The work queue of each worker that had tasks at its last reply, by the name of the worker's control queue.
  private var busyWorkers: [String: String] = [:]
  /// The control queues of the busy workers that no longer reply, although they are still connected.
  private(set) var silentWorkers: Set<String> = []

  /// The number of silent workers of each work queue that has any.
  var silentCounts: [String: Int] {
    Dictionary(grouping: silentWorkers.compactMap { busyWorkers[$0] }, by: \.self).mapValues(\.count)
  }

  /// Records the replies of one count.
  ///
  /// - Returns: The control queues of the busy workers that have not replied.
  mutating func record(_ repliesByQueue: [String: [ControlReply]]) -> Set<String> {
    var missingWorkers = Set(busyWorkers.keys)
    for (queue, replies) in repliesByQueue {
      for reply in replies {
        impliedQueues[queue, default: []].formUnion(Self.queues(impliedBy: reply, workQueue: queue))
        guard let name = reply.controlQueue, name.utf8.count <= ShortString.maxLength else {
          continue
        }
        busyWorkers[name] = reply.unfinishedCount > 0 ? queue : nil
        missingWorkers.remove(name)
        silentWorkers.remove(name)
      }
    }
    return missingWorkers
  }

  /// Records whether a busy worker that has not replied is still connected.
  mutating func recordMissingWorker(controlQueue: String, isConnected: Bool) {
    assert(busyWorkers[controlQueue] != nil, "only a busy worker is missed")
    if isConnected {
      silentWorkers.insert(controlQueue)
    } else {
      silentWorkers.remove(controlQueue)
      busyWorkers[controlQueue] = nil
    }
  }

  private static func queues(impliedBy reply: ControlReply, workQueue: String) -> [String] {
    let retryQueues = reply.retryDelays.map { DelayQueue.retry(of: workQueue, after: $0).name }
    // A delay that no queue can have gives a name that would be taken for that of a failed queue.
    return retryQueues.filter(DelayQueue.isDelayQueueName) + [reply.failedQueue]
  }
}
