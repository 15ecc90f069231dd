internal import SystemSupport

/// A work queue with the queues for its waiting tasks: those to be retried, delayed and failed ones.
package struct QueueFamily: Equatable, Sendable {
  /// What the tasks in a queue wait for.
  package enum Role: String, CaseIterable, Sendable {
    case work
    /// The next attempt, after one that failed.
    case retry
    /// The first attempt.
    case delay
    /// Nothing: they are parked.
    case failed
  }

  package struct Member: Hashable, Sendable {
    package let name: String
    package let role: Role
    /// How long tasks wait in it; nil for work and failed queues.
    package let delay: Duration?
    /// Distinguishes it from others of its role: the week of publishing, or the version that used the name.
    package let variant: String?

    package init(name: String, role: Role, delay: Duration? = nil, variant: String? = nil) {
      (self.name, self.role, self.delay, self.variant) = (name, role, delay, variant)
    }

    /// The waiting or failed queue of this name.
    init(parsingName name: String) {
      let former = DelayQueue(legacyName: name)
      if let queue = former ?? DelayQueue(name: name) {
        self.init(
          name: name, role: queue.purpose == .retry ? .retry : .delay,
          delay: .milliseconds(queue.delayMilliseconds),
          variant: former == nil ? queue.week?.description : legacyVersion)
      } else {
        self.init(name: name, role: .failed)
      }
    }
  }

  /// The version of workq whose names of waiting queues are also looked up.
  private static let legacyVersion = "1.0"

  package let workQueue: String
  package private(set) var members: [Member]
  /// The retry queues of each delay, in this order: they exist only if one of the delay before does.
  private(set) var retryQueuesByDelay: [[Member]] = []

  /// A work queue with others of these names.
  package init(workQueue: String, relatedNames others: some Sequence<String>) {
    self.workQueue = workQueue
    members = [Member(name: workQueue, role: .work)] + Self.members(named: others)
  }

  /// A work queue with those that the list has, and those that usually exist for these delays at `now`, in seconds since 1970.
  ///
  /// Without `failedQueue`, the failed queue has the work queue's name and ".failed".
  package init(
    workQueue queue: String, retryDelays: [Duration] = [], delays: [Duration] = [],
    failedQueue: String? = nil,
    registeredNames listed: Set<String> = [], now: Int
  ) {
    let names = listed.union([failedQueue ?? "\(queue).failed"]).sorted()
    self.init(
      workQueue: queue,
      relatedNames: names + delays.flatMap { Self.delayQueueNames(of: queue, delay: $0, now: now) })
    retryQueuesByDelay = retryDelays.map { delay in
      let queue = DelayQueue.retry(of: queue, after: delay)
      return Self.members(named: [queue.name, queue.legacyName])
    }
  }

  /// The queues that have the tasks of a waiting queue today, given its name in 1.0 (`mail.retry.10000`); nil for other
  /// names.
  package init?(legacyName name: String, now: Int) {
    guard let former = DelayQueue(legacyName: name) else { return nil }
    let (queue, delay) = (former.workQueue, Duration.milliseconds(former.delayMilliseconds))
    self.init(
      workQueue: queue,
      relatedNames: former.purpose == .retry
        ? [former.name, name] : Self.delayQueueNames(of: queue, delay: delay, now: now))
    members.removeFirst()
  }

  /// There can be no queue with a longer name.
  private static func members(named names: some Sequence<String>) -> [Member] {
    names.filter { $0.utf8.count <= 255 }.map { Member(parsingName: $0) }
  }

  /// The queues in which tasks with this delay may wait now; a long delay has one for all weeks.
  private static func delayQueueNames(of queue: String, delay: Duration, now: Int) -> [String] {
    let first = ISOWeek(secondsSince1970: now - Int(delay.components.seconds))
    let queues = ISOWeek.weeks(from: first, to: ISOWeek(secondsSince1970: now)).map {
      DelayQueue.delay(of: queue, by: delay, in: $0)
    }
    return queues.prefix(queues[0].week == nil ? 1 : .max).map(\.name) + [queues[0].legacyName]
  }

  /// Only the queues of these roles.
  package func filtered(byRoles roles: Role...) -> QueueFamily {
    var family = self
    family.members.removeAll { !roles.contains($0.role) }
    if !roles.contains(.retry) { family.retryQueuesByDelay = [] }
    return family
  }

  /// The same, but all retry queues are looked up, whether or not one of the delay before exists.
  package var includingAllRetryQueues: QueueFamily {
    var family = self
    family.members += retryQueuesByDelay.joined()
    family.retryQueuesByDelay = []
    return family
  }
}

extension QueueFamily.Member: Comparable {
  /// By role, those of former versions last; then the shortest delay first, and the latest week.
  package static func < (left: Self, right: Self) -> Bool {
    func key(_ member: Self) -> (Int, Duration) {
      let role = QueueFamily.Role.allCases.firstIndex(of: member.role) ?? 0
      return (2 * role + (member.variant == QueueFamily.legacyVersion ? 1 : 0), member.delay ?? .zero)
    }
    return key(left) == key(right) ? left.name > right.name : key(left) < key(right)
  }
}
