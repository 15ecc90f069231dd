package import AMQP

/// The headers that carry a task's history from one attempt to the next, and to the failed queue.
package enum TaskHeaders {
  /// Number of attempts.
  package static let attempts = "x-workq-attempts"
  /// Set in a failed queue: however the task leaves it, its attempts begin again.
  package static let isParked = "x-workq-parked"
  /// Number of recorded starts since the last run that ended, also 0 in a copy of a task that was delivered; see
  /// `DeliveryHistory`.
  package static let starts = "x-workq-starts"
  /// A random UUID that tells a task without a message id and a timestamp apart from equal tasks.
  ///
  /// Only a task that has outlasted the broker's consumer timeout gets this header.
  package static let identity: String = "x-workq-identity"
  /// Why the last attempt failed, as text.
  package static let reason = "x-workq-reason"
  /// The command's exit status, or the signal that ended it.
  package static let exitStatus = "x-workq-exit-status"
  package static let signal = "x-workq-signal"
  package static let firstFailure = "x-workq-first-failure"
  package static let lastFailure = "x-workq-last-failure"
  /// Where the last attempt ran.
  package static let host = "x-workq-host"
  /// The last bytes of the command's stderr, if we passed it on.
  package static let stderr = "x-workq-stderr"
  /// How long the caller of a retried call still waits when the retry is due, in milliseconds.
  package static let callTimeout = "x-workq-call-timeout"
  /// Who waits for the task's end: see `Completion`.
  package static let waiter = "x-workq-waiter"
  /// The queue that the task was taken from, and where it was published first.
  package static let queue = "x-workq-queue"
  package static let exchange = "x-workq-exchange"
  package static let routingKey = "x-workq-routing-key"

  /// Whether the header is about failures; the origin of the task is not.
  package static func isFailureHeader(_ name: String) -> Bool {
    name.hasPrefix("x-workq-") && ![exchange, routingKey, waiter].contains(name)
  }

  /// A command's output; nil when there is none.
  static func fieldValue(forOutput output: [UInt8]) -> FieldValue? {
    output.isEmpty ? nil : .text(String(decoding: output, as: UTF8.self))
  }

  /// The last line that a failed command has written to stderr.
  package static func lastStderrLine(in headers: FieldTable?) -> Substring? {
    headers?[stderr]?.scalarText?.split(whereSeparator: \.isNewline).last
  }

  /// Headers that the broker adds to a message, and would misread in a copy.
  static func isBrokerHeader(_ name: String) -> Bool {
    ["x-death", "x-delivery-count", "x-acquired-count", "x-stream-offset"].contains(name)
      || name.hasPrefix("x-first-death-") || name.hasPrefix("x-last-death-")
  }

  /// Headers that name more queues for a message, which a copy must not reach again.
  static func isRoutingHeader(_ name: String) -> Bool { name == "CC" || name == "BCC" }
}

extension Delivery {
  /// The number of this attempt, from 1: an attempt is a run of the command that ended.
  ///
  /// A quorum queue counts deliveries, and a task may be delivered many times without a run; see `DeliveryHistory`.
  package var attempt: Int { (message.properties.headers?.count(forHeader: TaskHeaders.attempts) ?? 0) + 1 }

  /// The task as if it had never run, if something else than `workq retry` has brought it back from a failed queue.
  var resettingAttemptsIfParked: Delivery {
    guard message.properties.headers?[TaskHeaders.isParked] != nil else { return self }
    var message = message
    for name in [TaskHeaders.isParked, TaskHeaders.attempts, TaskHeaders.starts] {
      message.properties.headers?[name] = nil
    }
    return Delivery(
      tag: tag, isRedelivered: isRedelivered, exchange: exchange, routingKey: routingKey, message: message)
  }

  /// Where the task was published first, before it passed through queues of workq.
  var origin: (exchange: String, routingKey: String) {
    let headers = message.properties.headers
    return (
      headers?[TaskHeaders.exchange]?.text ?? exchange, headers?[TaskHeaders.routingKey]?.text ?? routingKey
    )
  }

  /// The task for publishing again: its body and properties, without the broker's headers, and with those of this
  /// failure, on this host and at this time, in seconds since 1970.
  func copy(after failure: AttemptResult, on host: String, at time: UInt64) -> Message {
    let queue = failure.task.queue.name
    return republished(in: queue) { headers in
      defer { headers[TaskHeaders.queue] = .text(queue) }
      // The run has ended, so the recorded starts are no longer evidence of dead workers.
      if case .workersDied = failure.runResult {} else { headers[TaskHeaders.starts] = nil }
      headers[TaskHeaders.attempts] = .int64(Int64(failure.attemptCount))
      // It was not run: why its last run failed is still what counts.
      if case .attemptsExceeded = failure.runResult, headers[TaskHeaders.reason] != nil { return }
      headers[TaskHeaders.reason] = .text(failure.reportedReason ?? failure.runResult.description)
      failure.runResult.record(in: &headers)
      if headers[TaskHeaders.firstFailure] == nil { headers[TaskHeaders.firstFailure] = .timestamp(time) }
      headers[TaskHeaders.lastFailure] = .timestamp(time)
      headers[TaskHeaders.host] = .text(host)
      headers[TaskHeaders.stderr] = TaskHeaders.fieldValue(forOutput: failure.stderr)
    }
  }

  /// The task for publishing to the end of its queue without a run, with this number of recorded starts.
  func replacement(in queue: String, starts: Int) -> Message {
    var copy = republished(in: queue) { $0[TaskHeaders.starts] = .int64(Int64(starts)) }
    copy.properties.expiration = message.properties.expiration
    return copy
  }

  /// The message without the broker's headers, and with its origin and the headers that `change` sets.
  private func republished(in queue: String, _ change: (inout FieldTable) -> Void) -> Message {
    var copy = message
    // The broker refuses another user's id, and a TTL would expire the task in the waiting queue.
    (copy.properties.userID, copy.properties.expiration) = (nil, nil)
    var headers = copy.properties.headers ?? FieldTable()
    headers.entries.removeAll { TaskHeaders.isBrokerHeader($0.name) || TaskHeaders.isRoutingHeader($0.name) }
    let origin = origin
    if origin != ("", queue) {
      headers[TaskHeaders.exchange] = .text(origin.exchange)
      headers[TaskHeaders.routingKey] = .text(origin.routingKey)
    }
    change(&headers)
    copy.properties.headers = headers
    return copy
  }
}

extension RunResult {
  /// Sets the headers of the command's exit status, or of the signal that ended it.
  func record(in headers: inout FieldTable) {
    (headers[TaskHeaders.exitStatus], headers[TaskHeaders.signal]) = (nil, nil)
    switch self {
    case .exited(let status): headers[TaskHeaders.exitStatus] = .int64(Int64(status))
    case .signalled(let signal): headers[TaskHeaders.signal] = .int64(Int64(signal))
    default: break
    }
  }
}

extension Message {
  /// Removes the headers that a broker has added.
  mutating func removeBrokerHeaders() {
    properties.headers?.entries.removeAll { TaskHeaders.isBrokerHeader($0.name) }
    if properties.headers?.entries.isEmpty == true { properties.headers = nil }
  }
}

extension FieldTable {
  /// A header's value as a count; 0 for a value that is no number.
  ///
  /// More than 2³²-1 is no honest count; sums of such numbers cannot overflow.
  func count(forHeader name: String) -> Int {
    Int(min(max(0, self[name]?.integer ?? 0), Int128(UInt32.max)))
  }
}
