internal import SystemSupport

/// The tasks that a worker has rejected for a retry by the broker (`--retry-by broker`), and that have not come back to it.
///
/// Unlike the retries of a `RetryCalendar`, these have no known due time, so another worker may have run any of them.
struct BrokerRetries {
  /// A task that is redelivered sooner than this after its reject was not delayed; AMQP does not show a queue's delay.
  private static let minDelay: Duration = .milliseconds(100)

  /// Whether `count` is needed; a worker that runs for ever would collect the tasks that other workers get.
  private let countsTasks: Bool
  private var countsByFingerprint: [Int: Int] = [:]
  private var lastReject: (fingerprint: Int, attempt: Int, time: Instant)?
  private var hasSeenUndelayedRetry: Bool = false

  init(countsTasks: Bool) { self.countsTasks = countsTasks }

  var count: Int { countsByFingerprint.values.reduce(0, +) }

  mutating func add(_ task: HeldTask, at now: Instant) {
    let fingerprint: Int = task.delivery.fingerprint(in: task.queue.name)
    lastReject = (fingerprint, task.attempt, now)
    if countsTasks { countsByFingerprint[fingerprint, default: 0] += 1 }
  }

  /// Removes the retry of a task that starts here, if this worker has rejected the task.
  ///
  /// - Returns: Whether the task is the first one that has come back without a delay.
  mutating func recordReturn(of task: HeldTask) -> Bool {
    guard let lastReject, task.history.wasDeliveredBefore else { return false }
    let fingerprint: Int = task.delivery.fingerprint(in: task.queue.name)
    if let count = countsByFingerprint[fingerprint] {
      countsByFingerprint[fingerprint] = count > 1 ? count - 1 : nil
    }
    // The attempt tells the last reject from that of an equal task, except by chance.
    guard !hasSeenUndelayedRetry, fingerprint == lastReject.fingerprint,
      task.attempt == lastReject.attempt + 1
    else { return false }
    hasSeenUndelayedRetry = task.deliveryTime < lastReject.time + Self.minDelay
    return hasSeenUndelayedRetry
  }
}
