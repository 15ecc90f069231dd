internal import AMQP
internal import SystemSupport

/// A work queue together with the queues that may hold its retried, delayed and parked tasks.
package struct QueueFamily: Equatable, Sendable {
  /// The purpose of a queue in its family, in the order in which queues are listed.
  package enum Role: String, CaseIterable, Sendable {
    case work
    /// The queue holds failed tasks until their next attempt.
    case retry
    /// The queue holds delayed tasks until their first attempt.
    case delay
    /// The queue holds parked tasks.
    case failed
  }

  /// One queue of a family, which need not exist.
  package struct Member: Hashable, Sendable {
    package let name: String
    package let role: Role
    /// How long tasks wait in the queue; work queues and failed queues have no delay.
    package private(set) var delay: Duration?
    /// What tells queues with the same role and delay apart: the week of publishing, or the version that used the name.
    package private(set) var variant: String?
  }

  /// The queue of RabbitMQ's tutorial, which commands use if no queue is named.
  package static var defaultWorkQueue: String { "task_queue" }
  /// The version of workq whose names for delay queues are also looked up, because such queues may still hold tasks.
  private static let legacyVersion: String = "1.0"

  package let workQueue: String
  /// The queues that are always looked up.
  package private(set) var members: [Member]
  /// The names of the related queues that are known to have existed, as from the registry; the others are guesses.
  var knownNames: Set<String>
  /// The retry queues for each delay, in the order of the attempts.
  ///
  /// The queues for a delay are looked up only if a queue for the previous delay exists.
  private(set) var retryQueuesByDelay: [[Member]] = []

  /// Creates the family of a work queue and the delay queues or failed queues with the given names.
  package init(workQueue: String, relatedNames: some Sequence<String>) {
    self.workQueue = workQueue
    members = [Member(name: workQueue, role: .work)] + Self.members(named: relatedNames)
    knownNames = Set(members.dropFirst().map(\.name))
  }

  /// Creates the family of a work queue from the names in the registry and the names that follow from the delays.
  ///
  /// `now` is in seconds since 1970. Without `failedQueue`, the failed queue has the default name `QUEUE.failed`.
  package init(
    workQueue: String, retryDelays: [Duration] = [], delays: [Duration] = [], failedQueue: String? = nil,
    registeredNames: Set<String> = [], now: Int
  ) {
    let names = registeredNames.union([failedQueue ?? RelatedQueueNames(of: workQueue).failedQueue]).sorted()
    let delayQueueNames = delays.flatMap { Self.delayQueueNames(of: workQueue, delay: $0, now: now) }
    self.init(workQueue: workQueue, relatedNames: names + delayQueueNames)
    knownNames = registeredNames
    retryQueuesByDelay = retryDelays.map { delay in
      let retryQueue = DelayQueue.retry(of: workQueue, after: delay)
      return Self.members(named: [retryQueue.name, retryQueue.legacyName])
    }
  }

  /// Adds `QUEUE.failed` to the members, but not to `knownNames`.
  package mutating func addGuessedFailedQueue() {
    members += Self.members(named: [RelatedQueueNames(of: workQueue).failedQueue])
  }

  /// Returns the members for some names, without the names that are too long for a queue.
  private static func members(named names: some Sequence<String>) -> [Member] {
    names.filter { $0.utf8.count <= ShortString.maxLength }.map { Member(parsingName: $0) }
  }

  /// Returns the names of the queues in which tasks that were published with a delay may still be waiting at `now`.
  private static func delayQueueNames(of workQueue: String, delay: Duration, now: Int) -> [String] {
    let firstWeek = ISOWeek(secondsSince1970: now - Int(delay.components.seconds))
    let weeklyQueues = ISOWeek.weeks(from: firstWeek, to: ISOWeek(secondsSince1970: now)).map {
      DelayQueue.delay(of: workQueue, by: delay, in: $0)
    }
    // A long delay has a single queue for all weeks.
    let queues = weeklyQueues[0].week == nil ? [weeklyQueues[0]] : weeklyQueues
    return queues.map(\.name) + [queues[0].legacyName]
  }

  /// Returns the family with only the queues that have one of the roles.
  package func filtered(byRoles roles: Role...) -> QueueFamily {
    var family = self
    family.members.removeAll { !roles.contains($0.role) }
    if !roles.contains(.retry) { family.retryQueuesByDelay = [] }
    return family
  }

  /// Returns the family in which only these queues are looked up.
  func limited(to members: [Member]) -> QueueFamily {
    var family = self
    family.members = members
    family.retryQueuesByDelay = []
    return family
  }

  /// The family in which every retry queue is looked up, whether or not a queue for the previous delay exists.
  package var includingAllRetryQueues: QueueFamily { limited(to: members + retryQueuesByDelay.joined()) }
}

extension QueueFamily.Member: Comparable {
  /// Creates the member for the name of a delay queue; any other name is taken for the name of a failed queue.
  init(parsingName name: String) {
    let legacyQueue = DelayQueue(legacyName: name)
    if let queue = legacyQueue ?? DelayQueue(name: name) {
      self.init(
        name: name, role: queue.purpose == .retry ? .retry : .delay,
        delay: .milliseconds(queue.delayMilliseconds),
        variant: legacyQueue == nil ? queue.week?.description : QueueFamily.legacyVersion)
    } else {
      self.init(name: name, role: .failed)
    }
  }

  /// Orders by role, then current names before the names of 1.0, then the shortest delay first, then the latest week.
  package static func < (left: Self, right: Self) -> Bool {
    if left.role != right.role { return left.roleIndex < right.roleIndex }
    if left.hasLegacyName != right.hasLegacyName { return right.hasLegacyName }
    if left.delay != right.delay { return (left.delay ?? .zero) < (right.delay ?? .zero) }
    return left.name > right.name
  }

  private var roleIndex: Int { QueueFamily.Role.allCases.firstIndex(of: role) ?? 0 }
  /// Whether the queue has the name that workq 1.0 gives a delay queue.
  package var hasLegacyName: Bool { variant == QueueFamily.legacyVersion }
}
