internal import AMQP
internal import SystemSupport

/// The retries that this worker has scheduled, and when they are due.
///
/// A task that returns to this worker is removed. A task that does not return was taken by another worker, or is late
/// because its queue is full: it is expected for a while after its time, and then removed.
struct RetryCalendar {
  /// A task returns a little later than its time.
  private static let slack = Duration.seconds(1)
  /// How long a task is expected after its time by a drain that waits for retries.
  static let gracePeriod = Duration.seconds(10)

  /// Identifies a copy of a task, also by its attempts: message ids are optional and need not be unique.
  static func key(_ task: Message) -> Int {
    var hasher = Hasher()
    hasher.combine(task.properties.messageID)
    hasher.combine(task.properties.headers?.count(forHeader: TaskHeaders.attempts) ?? 0)
    task.hashBody(into: &hasher)
    return hasher.finalize()
  }

  private var dueTimes: [Int: [Instant]] = [:]
  private var count = 0
  /// Above this number, those that are no longer expected are removed.
  private var cleanUpAt = 1000

  private var moments: some Sequence<Instant> { dueTimes.values.lazy.joined() }

  mutating func add(_ task: Message, after delay: Duration, from now: Instant = .now) {
    dueTimes[Self.key(task), default: []].append(now + delay)
    count += 1
    guard count > cleanUpAt else { return }
    dueTimes = dueTimes.mapValues { $0.filter { $0 + Self.gracePeriod > now } }.filter { !$0.value.isEmpty }
    count = dueTimes.values.reduce(0) { $0 + $1.count }
    cleanUpAt = max(1000, 2 * count)
  }

  /// The task has returned to this worker.
  mutating func remove(_ task: @autoclosure () -> Message) {
    guard count > 0, case let task = task(), task.properties.headers?[TaskHeaders.attempts] != nil else {
      return
    }
    let key = Self.key(task)
    guard var times = dueTimes[key] else { return }
    times.removeFirst()
    dueTimes[key] = times.isEmpty ? nil : times
    count -= 1
  }

  /// Number of retries due after `now`.
  func scheduled(after now: Instant = .now) -> Int { moments.count { $0 > now } }

  /// Until when the next of them after `now` is expected, of those that are due by `last`; nil when there is none.
  func next(by last: Instant = .never, grace: Duration = slack, after now: Instant = .now) -> Instant? {
    moments.filter { $0 <= last && $0 + grace > now }.min().map { $0 + grace }
  }
}
