internal import AMQP

/// The tasks that a drain has rejected for a retry by the broker (`--retry-by broker`), and that have not come back to it.
///
/// Unlike the retries of a `RetryCalendar`, these have no known due time, so another worker may have run any of them.
struct BrokerRetries {
  private var countsByFingerprint: [Int: Int] = [:]

  var count: Int { countsByFingerprint.values.reduce(0, +) }

  mutating func add(_ task: HeldTask) {
    countsByFingerprint[task.delivery.fingerprint(in: task.queue.name), default: 0] += 1
  }

  /// Removes the retry of a task that starts here, if this worker has rejected the task.
  mutating func remove(_ task: HeldTask) {
    guard !countsByFingerprint.isEmpty, task.history.wasDeliveredBefore else { return }
    let fingerprint: Int = task.delivery.fingerprint(in: task.queue.name)
    guard let count = countsByFingerprint[fingerprint] else { return }
    countsByFingerprint[fingerprint] = count > 1 ? count - 1 : nil
  }
}
