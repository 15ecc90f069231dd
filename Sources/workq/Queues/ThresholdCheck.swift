internal import AMQP
internal import WorkQueue

/// The options of `workq status`, most of which are the thresholds that it checks for monitoring.
struct StatusSettings: Equatable {
  /// Whether `--summary` was given.
  var requestsSummary: Bool = false
  var maxReadyCount: UInt32?
  var minConsumerCount: UInt32?
  /// The highest ready count that each failed queue may have.
  var maxParkedCount: UInt32?

  var hasThresholds: Bool { maxReadyCount != nil || minConsumerCount != nil || maxParkedCount != nil }
}

/// Compares the snapshots of `workq status` with the thresholds.
struct ThresholdCheck {
  private let settings: Settings
  private let workQueues: Set<String>
  /// The failed queues of all families, of which one may also be read as the work queue of another family.
  private let failedQueues: Set<String>
  /// The work queues that are selected only because the registry lists them, and that have had no failure.
  ///
  /// `--min-consumers` leaves these out, because many of them have a worker only at times.
  private let queuesWithoutFailures: Set<String>

  init(settings: Settings, selection: QueueSelection) {
    self.settings = settings
    workQueues = Set(selection.families.map(\.workQueue))
    failedQueues = Set(selection.families.flatMap(\.members).filter { $0.role == .failed }.map(\.name))
    let listedQueues = settings.selectsAllQueues ? selection.registry.filter(\.value.isEmpty).map(\.key) : []
    queuesWithoutFailures = Set(listedQueues).intersection(workQueues).subtracting([
      ConnectionSettings.defaultQueue
    ])
  }

  private var thresholds: StatusSettings { settings.status }

  /// Returns whether the result depends on a queue, so that it is a failure if the queue cannot be counted.
  func applies(to snapshot: QueueSnapshot) -> Bool {
    !thresholds.hasThresholds || thresholds.maxReadyCount != nil
      || !queuesWithoutFailures.contains(snapshot.member.name)
  }

  /// Describes each threshold that a queue violates.
  ///
  /// All thresholds can apply to one queue, because the user can name a queue that is the failed queue of another.
  func violations(of snapshot: QueueSnapshot, on connection: inout Connection) throws(AMQPError) -> [String] {
    guard let status = snapshot.status else { return [] }
    let readyCount = status.readyCount
    let isWorkQueue = workQueues.contains(status.name)
    let isFailedQueue =
      failedQueues.contains(status.name) || RelatedQueueNames.isFailedQueue(status.name)
      || status.name == settings.queueFamily.failedQueue
    let taskNoun = readyCount == 1 ? "task" : "tasks"
    var violations: [String] = []
    if isWorkQueue, let maxCount = thresholds.maxReadyCount, readyCount > maxCount {
      violations.append("\(readyCount) waiting \(taskNoun), more than \(maxCount)")
    }
    if isWorkQueue, !queuesWithoutFailures.contains(status.name) {
      if let shortage = try consumerShortage(of: status, on: &connection) { violations.append(shortage) }
    }
    if isFailedQueue, let maxCount = thresholds.maxParkedCount, readyCount > maxCount {
      violations.append("\(readyCount) parked \(taskNoun), more than \(maxCount)")
    }
    return violations.map { "'\(status.name)' has \($0)" }
  }

  /// Describes how a work queue violates `--min-consumers`, or returns nil if it does not.
  ///
  /// The broker does not count a worker that is busy with another queue. Workers are asked only if the broker's count
  /// falls short, because that takes up to a second and needs more permissions.
  private func consumerShortage(
    of status: Queue.Status, on connection: inout Connection
  ) throws(AMQPError) -> String? {
    guard let minCount = thresholds.minConsumerCount, status.consumerCount < minCount else { return nil }
    let workers = try settings.askWorkersIfPermitted(of: status.name, on: &connection)
    let count = workers?.servingCount ?? Int(status.consumerCount)
    guard count < minCount else { return nil }
    let isPaused = workers?.replies.contains(where: \.isPaused) == true
    return "\(count) \(count == 1 ? "consumer" : "consumers"), fewer than \(minCount)"
      + (isPaused ? ", because 'workq pause' has paused it" : "")
  }
}
