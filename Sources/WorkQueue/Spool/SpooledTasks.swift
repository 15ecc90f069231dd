internal import AMQP

/// Supplies the publisher with the tasks of a spool, one group of segments at a time, and collects the results.
///
/// A segment stays in the spool until its whole group has been published. After a crash, the tasks of a group
/// may therefore be published twice, but none is lost.
///
/// The replay starts slowly, so that a broker that confirms nothing receives few tasks that would be sent again
/// later. The first group is a single segment, and until the first result arrives, only one task is sent to
/// each destination. That task is called the destination's probe.
struct SpooledTasks: TaskSource {
  /// The number of tasks at which every group but the first is full.
  private static let maxGroupTasks: Int = 100
  /// The total size of the bodies at which a group is full.
  private static let maxGroupBytes: Int = 8 << 20

  /// What must be stored in place of a segment after its group has been published.
  struct SegmentResult {
    let segment: String
    /// The tasks that stay in the spool for a later replay, in their order.
    var remaining: [Envelope] = []
    /// The tasks that must be set aside because they can never be published as they are, in their order.
    var rejected: [(envelope: Envelope, error: AMQPError)] = []
  }

  /// A result after which a task leaves the spool.
  private enum FinalResult {
    case published
    /// The error is about the task itself, so another attempt would fail in the same way.
    case rejected(AMQPError)
  }

  /// The segments that are published together.
  private struct Group {
    /// The number of tasks at which the group is full.
    let maxTasks: Int
    var segments: [(name: String, tasks: [PublishTask])] = []
    /// The number of tasks in all segments, which is also the number that the next task gets.
    var taskCount: Int = 0
    var bodyBytes: Int = 0
    /// The final results by task number.
    ///
    /// A task without a final result stays in the spool.
    var results: [Int: FinalResult] = [:]
    /// The destinations for which a probe has been chosen.
    var probedDestinations: Set<[String]> = []
    /// The unsent tasks that may be sent at once.
    var sendable: ArraySlice<PublishTask> = []
    /// The unsent tasks that wait for the first result.
    var deferred: ArraySlice<PublishTask> = []
  }

  /// Whether the publisher retries a task that its queue does not accept for now.
  let retriesTransientFailures: Bool
  private let environment: PublishEnvironment
  private var group: Group = Group(maxTasks: 1)
  /// Whether any task of any group has had a result, which shows that the broker responds.
  private var hasBrokerResponded: Bool = false

  /// The destinations that accept nothing for now, each with the reason.
  ///
  /// Their tasks are not sent.
  private(set) var blockedDestinations: [[String]: String] = [:]
  /// The number of confirmed tasks in all groups.
  private(set) var publishedCount: Int = 0
  /// The last error that blocks a destination until somebody corrects its cause, such as a missing permission.
  private(set) var persistentError: AMQPError?

  init(retriesTransientFailures: Bool = false, environment: PublishEnvironment = PublishEnvironment()) {
    self.retriesTransientFailures = retriesTransientFailures
    self.environment = environment
  }

  // MARK: Groups

  /// Whether the group should be published before another segment is added.
  var isGroupFull: Bool { group.taskCount >= group.maxTasks || group.bodyBytes >= Self.maxGroupBytes }

  /// Adds the tasks of a segment to the group.
  mutating func add(_ envelopes: [Envelope], of segment: String) {
    var tasks: [PublishTask] = []
    for envelope in envelopes {
      let task = PublishTask(number: group.taskCount, envelope: envelope)
      tasks.append(task)
      group.taskCount += 1
      group.bodyBytes += envelope.message.body.count
      enqueue(task)
    }
    group.segments.append((name: segment, tasks: tasks))
  }

  private mutating func enqueue(_ task: PublishTask) {
    let destination = task.envelope.destinationKey
    guard blockedDestinations[destination] == nil else { return }
    if hasBrokerResponded || group.probedDestinations.insert(destination).inserted {
      group.sendable.append(task)
    } else {
      group.deferred.append(task)
    }
  }

  /// The results of the group's segments that must be rewritten or removed, because tasks have left them.
  var changedSegments: [SegmentResult] {
    var changed: [SegmentResult] = []
    var departedCount = 0
    for segment in group.segments {
      var result = SegmentResult(segment: segment.name)
      for task in segment.tasks {
        switch group.results[task.number] {
        case nil: result.remaining.append(task.envelope)
        case .rejected(let error): result.rejected.append((envelope: task.envelope, error: error))
        case .published: break
        }
      }
      departedCount += segment.tasks.count - result.remaining.count
      if result.remaining.count < segment.tasks.count { changed.append(result) }
    }
    assert(departedCount == group.results.count, "exactly the tasks with a final result leave the spool")
    return changed
  }

  /// Forgets the group and its `persistentError`, and begins an empty group.
  mutating func beginNextGroup() {
    group = Group(maxTasks: Self.maxGroupTasks)
    persistentError = nil
  }

  // MARK: Blocked destinations

  /// The destination of all tasks that still await a result, or nil unless there is exactly one.
  ///
  /// After a confirm timeout, this destination may be the only one that does not respond.
  var onlyUnconfirmedDestination: [String]? {
    let unconfirmed = group.segments.flatMap(\.tasks).filter { group.results[$0.number] == nil }
    let destinations = Set(unconfirmed.map(\.envelope.destinationKey)).subtracting(blockedDestinations.keys)
    return destinations.count == 1 ? destinations.first : nil
  }

  /// Leaves all further tasks of a destination in the spool.
  mutating func block(_ destination: [String], because error: AMQPError) {
    blockedDestinations[destination] = error.detail
  }

  // MARK: TaskSource

  mutating func next() -> SourceItem {
    while !environment.isStopRequested() {
      let nextTask = group.sendable.popFirst() ?? (hasBrokerResponded ? group.deferred.popFirst() : nil)
      guard let task = nextTask else { return group.deferred.isEmpty ? .end : .waitForBroker }
      if blockedDestinations[task.envelope.destinationKey] == nil { return .task(task) }
    }
    return .end
  }

  /// Records that a task was published or rejected, or that its destination accepts nothing for now.
  mutating func handleResult(of task: PublishTask, error: AMQPError?) {
    assert(task.number < group.taskCount, "a result must belong to a task of the current group")
    assert(group.results[task.number] == nil, "a task must have only one final result")
    hasBrokerResponded = true
    guard let error else {
      group.results[task.number] = .published
      publishedCount += 1
      return
    }
    guard error.kind.isRecoverable else {
      group.results[task.number] = .rejected(error)
      return
    }
    block(task.envelope.destinationKey, because: error)
    if !error.isTransient { persistentError = error }
  }
}
