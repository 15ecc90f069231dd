package import AMQP

/// The last failure of a parked or dead-lettered task, from its headers.
package struct LastFailure: Equatable, Sendable {
  /// Why it failed, for messages; nil when no header says so.
  package let reason: String?
  package let exitStatus: Int?
  package let signal: Int?
  /// Number of runs of the command.
  package let attemptCount: Int
  /// When it failed first and last, in seconds since 1970.
  package let (firstFailureTime, lastFailureTime): (UInt64?, UInt64?)

  package init(headers: FieldTable?) {
    exitStatus = headers?[TaskHeaders.exitStatus]?.scalarText.flatMap { Int($0) }
    signal = headers?[TaskHeaders.signal]?.scalarText.flatMap { Int($0) }
    attemptCount = headers?.count(forHeader: TaskHeaders.attempts) ?? 0
    let dead = DeathRecord.all(in: headers).first
    let time = headers?[TaskHeaders.lastFailure]?.timestampSeconds ?? dead?.firstTime
    (firstFailureTime, self.lastFailureTime) = (
      headers?[TaskHeaders.firstFailure]?.timestampSeconds ?? time, time
    )
    let recorded = headers?[TaskHeaders.reason]?.scalarText
    reason =
      exitStatus.map { recorded ?? "exit status \($0)" }
      ?? signal.map { RunResult.signalled(Int32(clamping: $0)).description }
      ?? recorded.map(Self.normalizedReason) ?? dead?.explanation
  }

  /// A reason as workers record it now; workq 1.0 used another text.
  private static func normalizedReason(_ reason: String) -> String {
    let (prefix, suffix) = ("ended after its time limit of ", " s")
    guard reason.hasPrefix(prefix), reason.hasSuffix(suffix),
      let seconds = Double(reason.dropFirst(prefix.count).dropLast(suffix.count)), (0..<1e9).contains(seconds)
    else { return reason }
    return RunResult.timedOut(.seconds(seconds)).description
  }
}

/// One entry of a message's `x-death`: how often a queue has dead-lettered it for one reason.
package struct DeathRecord: Equatable, Sendable {
  package let queue: String
  /// The broker's reason: "expired", "rejected", "maxlen" or "delivery_limit".
  package let reason: String
  package let count: Int
  /// The first time, in seconds since 1970.
  package let firstTime: UInt64?
  /// Where the message was published that was dead-lettered.
  let exchange: String
  let routingKey: String

  /// The valid entries, the last event first.
  package static func all(in headers: FieldTable?) -> [DeathRecord] {
    guard case .array(let entries) = headers?["x-death"] else { return [] }
    return entries.compactMap { entry in
      guard case .table(let table) = entry, let queue = table["queue"]?.text,
        let reason = table["reason"]?.text
      else { return nil }
      let keys: [FieldValue] = if case .array(let keys) = table["routing-keys"] { keys } else { [] }
      return DeathRecord(
        queue: queue, reason: reason, count: max(1, table.count(forHeader: "count")),
        firstTime: table["time"]?.timestampSeconds,
        exchange: table["exchange"]?.text ?? "", routingKey: keys.first?.text ?? queue)
    }
  }

  /// Why the broker dead-lettered the task, for messages.
  package var explanation: String {
    switch reason {
    case "expired": "expired in '\(queue)'"
    case "rejected": "rejected by a consumer of '\(queue)'"
    case "maxlen": "'\(queue)' was full"
    case "delivery_limit": "returned to '\(queue)' too often"
    default: "dead-lettered by '\(queue)': \(reason)"
    }
  }
}

extension Message {
  /// The work queue that the task was parked from, or dead-lettered by its own policy; nil when no header says so.
  package var workQueue: String? {
    if let queue = properties.headers?[TaskHeaders.queue]?.text { return queue }
    return DeathRecord.all(in: properties.headers).first.map {
      DelayQueue(name: $0.queue)?.workQueue ?? $0.queue
    }
  }
}

extension Delivery {
  /// The task for the end of its own queue, where it still says which queue it was parked from, and why.
  ///
  /// The broker's headers, which may have said so, are not in a copy.
  func copy(forTailOf queue: String) -> Message {
    var copy = replacement(in: queue, starts: history.recordedStarts)
    guard let death = DeathRecord.all(in: message.properties.headers).first,
      !DelayQueue.isDelayQueueName(death.queue)
    else { return copy }
    var headers = copy.properties.headers ?? FieldTable()
    headers[TaskHeaders.queue] = headers[TaskHeaders.queue] ?? .text(death.queue)
    headers[TaskHeaders.reason] = headers[TaskHeaders.reason] ?? .text(death.explanation)
    headers[TaskHeaders.lastFailure] =
      headers[TaskHeaders.lastFailure] ?? death.firstTime.map { .timestamp($0) }
    copy.properties.headers = headers
    return copy
  }
}

extension FieldValue {
  fileprivate var timestampSeconds: UInt64? {
    if case .timestamp(let seconds) = self { seconds } else { nil }
  }
}

/// Failed tasks, counted by their queue and the reason of their failure.
///
/// Its size does not depend on how many tasks there are.
package struct FailureSummary {
  /// Tasks in one queue that failed for the same reason.
  package struct Group {
    /// A failed queue, or one in which tasks wait for a retry.
    package let queue: QueueFamily.Member
    /// That of the first of them.
    package let failure: LastFailure
    package internal(set) var taskCount = 0
    /// When the first and the last of them failed, in seconds since 1970.
    package internal(set) var firstFailureTime: UInt64?
    package internal(set) var lastFailureTime: UInt64?
    /// The task that failed last.
    package internal(set) var sample: Delivery
  }

  /// Reasons can be any text; this is the maximum number that is counted separately.
  private static let maxGroupCount = 100

  /// By the queue's name and the reason.
  private var groupsByKey: [[String?]: Group] = [:]
  /// Number of tasks with further reasons.
  package private(set) var ungroupedCount = 0

  package init() {}

  package mutating func add(_ task: Delivery, in queue: QueueFamily.Member) {
    let failure = LastFailure(headers: task.message.properties.headers)
    let key = [queue.name, failure.reason]
    guard groupsByKey[key] != nil || groupsByKey.count < Self.maxGroupCount else {
      ungroupedCount += 1
      return
    }
    var group = groupsByKey.removeValue(forKey: key) ?? Group(queue: queue, failure: failure, sample: task)
    group.taskCount += 1
    if let time = failure.lastFailureTime {
      let first = failure.firstFailureTime ?? time
      group.firstFailureTime = min(group.firstFailureTime ?? first, first)
      if time >= group.lastFailureTime ?? 0 { group.sample = task }
      group.lastFailureTime = max(group.lastFailureTime ?? time, time)
    }
    groupsByKey[key] = group
  }

  /// The groups, parked tasks before others, and those with the most tasks first.
  package var groups: [Group] {
    groupsByKey.values.sorted { one, other in
      if one.queue.role != other.queue.role { return one.queue.role == .failed }
      return one.taskCount != other.taskCount
        ? one.taskCount > other.taskCount : (one.failure.reason ?? "") < (other.failure.reason ?? "")
    }
  }
}
