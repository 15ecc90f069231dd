internal import AMQP
internal import SystemSupport

/// The retries that this worker has scheduled, and when they are due.
///
/// A task that returns to this worker is removed. A task that does not return was taken by another worker, or is late
/// because its queue is full: it is expected for a while after its time, and then removed.
struct RetryCalendar {
  /// A task returns a little later than its time.
  private static let defaultGracePeriod = Duration.seconds(1)
  /// How long a task is expected after its time by a drain that waits for retries.
  static let drainGracePeriod = Duration.seconds(10)

  /// Identifies a copy of a task, also by its attempts: message ids are optional and need not be unique.
  static func key(for task: Message) -> Int {
    var hasher = Hasher()
    hasher.combine(task.properties.messageID)
    hasher.combine(task.properties.headers?.count(forHeader: TaskHeaders.attempts) ?? 0)
    task.hashBody(into: &hasher)
    return hasher.finalize()
  }

  private var dueTimesByKey: [Int: [Instant]] = [:]
  private var count = 0
  /// Above this number, those that are no longer expected are removed.
  private var pruneThreshold = 1000

  private var allDueTimes: some Sequence<Instant> { dueTimesByKey.values.lazy.joined() }

  mutating func add(_ task: Message, after delay: Duration, from now: Instant = .now) {
    dueTimesByKey[Self.key(for: task), default: []].append(now + delay)
    count += 1
    guard count > pruneThreshold else { return }
    dueTimesByKey = dueTimesByKey.mapValues { $0.filter { $0 + Self.drainGracePeriod > now } }.filter {
      !$0.value.isEmpty
    }
    count = dueTimesByKey.values.reduce(0) { $0 + $1.count }
    pruneThreshold = max(1000, 2 * count)
  }

  /// The task has returned to this worker.
  mutating func remove(_ task: @autoclosure () -> Message) {
    guard count > 0, case let task = task(), task.properties.headers?[TaskHeaders.attempts] != nil else {
      return
    }
    let key = Self.key(for: task)
    guard var times = dueTimesByKey[key] else { return }
    times.removeFirst()
    dueTimesByKey[key] = times.isEmpty ? nil : times
    count -= 1
  }

  /// Number of retries due after `now`.
  func scheduledCount(after now: Instant = .now) -> Int { allDueTimes.count { $0 > now } }

  /// Until when the next of them after `now` is expected, of those that are due by `last`; nil when there is none.
  func nextExpectedTime(
    dueBy last: Instant = .never, gracePeriod grace: Duration = defaultGracePeriod, now: Instant = .now
  ) -> Instant? {
    allDueTimes.filter { $0 <= last && $0 + grace > now }.min().map { $0 + grace }
  }
}
