internal import AMQP
internal import SystemSupport

/// The retries that this worker has scheduled, and when each is due; a drain waits for them, and the last message
/// counts them.
///
/// A retry is removed when its task comes back to this worker. A task that does not come back went to another worker,
/// or is late because its work queue is full. It is still expected for a grace period after its time, and is forgotten
/// later, unless the calendar `keepsOverdueRetries`.
struct RetryCalendar {
  private struct Key: Hashable {
    let workQueue: String
    let copyHash: Int
  }

  /// How long after its time a task is expected, because dead-lettering takes a moment.
  static let defaultGracePeriod: Duration = .seconds(1)
  /// How long after its time a task is expected by a drain that waits for all its retries.
  static let drainGracePeriod: Duration = .seconds(10)
  private static let minPruneThreshold: Int = 1000

  /// Whether a retry stays until its task comes back, as for a drain that has been alone.
  var keepsOverdueRetries: Bool = false
  private var dueTimesByKey: [Key: [Instant]] = [:]
  private var count: Int = 0
  /// The retries that have started here while copies were unconfirmed; a short delay can end before the confirm arrives.
  private var earlyReturnCounts: [Key: Int] = [:]
  /// The due time that the last outage has given to its retries, which a further outage postpones again.
  private var postponedDueTime: Instant = .past
  /// When there are more retries than this, those that are no longer expected are removed.
  private var pruneThreshold: Int = minPruneThreshold

  var isEmpty: Bool { count == 0 }
  private var allDueTimes: some Sequence<Instant> { dueTimesByKey.values.lazy.joined() }

  /// Records that the broker has confirmed a copy that returns to a work queue after `delay`.
  mutating func add(_ copy: Message, of workQueue: String, after delay: Duration, from now: Instant = .now) {
    let key: Key = Key(workQueue: workQueue, copyHash: copy.copyHash)
    if let returnCount = earlyReturnCounts[key] {
      earlyReturnCounts[key] = returnCount > 1 ? returnCount - 1 : nil
      return
    }
    dueTimesByKey[key, default: []].append(now + delay)
    count += 1
    if count > pruneThreshold, !keepsOverdueRetries { prune(at: now) }
  }

  private mutating func prune(at now: Instant) {
    let expectedTimesByKey = dueTimesByKey.mapValues { $0.filter { $0 + Self.drainGracePeriod > now } }
    dueTimesByKey = expectedTimesByKey.filter { !$0.value.isEmpty }
    count = dueTimesByKey.values.reduce(0) { $0 + $1.count }
    pruneThreshold = max(Self.minPruneThreshold, 2 * count)
  }

  /// Removes the retry of a task that starts here, if this worker has scheduled one.
  ///
  /// Every task passes through here, so the message is not even copied while no retry is scheduled.
  mutating func remove(
    _ startingTask: @autoclosure () -> Message, of workQueue: @autoclosure () -> String,
    hasUnconfirmedCopies: Bool = false
  ) {
    if !hasUnconfirmedCopies, !earlyReturnCounts.isEmpty { earlyReturnCounts = [:] }
    guard count > 0 || hasUnconfirmedCopies else { return }
    let message = startingTask()
    guard message.properties.headers?[TaskHeaders.attempts] != nil else { return }
    let key = Key(workQueue: workQueue(), copyHash: message.copyHash)
    guard var dueTimes = dueTimesByKey[key] else {
      if hasUnconfirmedCopies { earlyReturnCounts[key, default: 0] += 1 }
      return
    }
    dueTimes.removeFirst()
    dueTimesByKey[key] = dueTimes.isEmpty ? nil : dueTimes
    count -= 1
  }

  /// Expects the retries that have become due since `lastContact` for `HiddenRetries.maxDuration` from now.
  ///
  /// - Returns: The number of these retries.
  mutating func postponeRetries(dueSince lastContact: Instant, now: Instant) -> Int {
    func isPostponed(_ dueTime: Instant) -> Bool {
      dueTime + Self.drainGracePeriod > lastContact && (dueTime <= now || dueTime == postponedDueTime)
    }
    let postponedCount = allDueTimes.count(where: isPostponed)
    let newDueTime = now + (HiddenRetries.maxDuration - Self.drainGracePeriod)
    dueTimesByKey = dueTimesByKey.mapValues { $0.map { isPostponed($0) ? newDueTime : $0 } }
    postponedDueTime = newDueTime
    return postponedCount
  }

  /// Returns the number of retries that are due after `time`.
  func scheduledCount(after time: Instant = .now) -> Int { allDueTimes.count { $0 > time } }

  /// Returns the number of retries that were due by `time`, for each work queue that has any.
  func countsByQueue(dueBy time: Instant) -> [String: Int] {
    let counts = dueTimesByKey.map { key, dueTimes in (key.workQueue, dueTimes.count { $0 <= time }) }
    return Dictionary(counts, uniquingKeysWith: +).filter { $0.value > 0 }
  }

  /// Returns until when the earliest retry is expected, or nil if none is expected any more.
  ///
  /// Retries that are due after `latestDueTime` are ignored.
  func nextExpectedTime(
    dueBy latestDueTime: Instant = .never, gracePeriod: Duration = defaultGracePeriod, now: Instant = .now
  ) -> Instant? {
    let expectedDueTimes = allDueTimes.filter { $0 <= latestDueTime && $0 + gracePeriod > now }
    return expectedDueTimes.min().map { $0 + gracePeriod }
  }
}
