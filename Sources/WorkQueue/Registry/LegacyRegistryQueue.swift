internal import SystemSupport

/// An empty queue that records a work queue in the first format of the list of queues, which preceded the `QueueRegistry`.
///
/// The queue's name is the name of the work queue, `.worker.0`, and then in hexadecimal the first retry delay, the
/// longest retry delay, and the name of the failed queue unless that is the default name.
///
/// Every such queue is bound to `amq.direct` with `discoveryRoutingKey`. A message expires in the queue at once, and
/// the broker dead-letters it with `replyRoutingKey`, so that its `x-death` header shows the queue's name. The queue
/// also has a binding for each retry queue or failed queue that a worker has used.
struct LegacyRegistryQueue {
  static let exchange: String = "amq.direct"
  static let discoveryRoutingKey: String = "workq/marks"
  static let replyRoutingKey: String = "workq/marks/answers"
  /// The number of hexadecimal digits of a delay, which is in milliseconds.
  private static let digitsPerDelay: Int = 10
  private static let digitsPerByte: Int = 2

  let workQueue: String
  private var policy: RetryPolicy = RetryPolicy()
  private let failedQueue: String

  /// Parses a queue's name, or returns nil if that is not the name of a legacy registry queue.
  init?(name: String) {
    guard let separator = name.ranges(of: RelatedQueueNames.legacyRegistrySeparator).last else { return nil }
    var remainder = name[separator.upperBound...]
    func takeHexNumber(digitCount: Int) -> Int64? {
      defer { remainder = remainder.dropFirst(digitCount) }
      return remainder.utf8.count < digitCount ? nil : Int64(remainder.prefix(digitCount), radix: 16)
    }
    guard let initialDelay = takeHexNumber(digitCount: Self.digitsPerDelay) else { return nil }
    guard let maxDelay = takeHexNumber(digitCount: Self.digitsPerDelay) else { return nil }
    // Any publisher can supply the name in an `x-death` header, and the numbers may have a minus sign.
    guard initialDelay >= 0, initialDelay <= maxDelay else { return nil }
    policy.initialDelay = .milliseconds(initialDelay)
    policy.maxDelay = .milliseconds(maxDelay)
    var failedQueueBytes: [UInt8] = []
    while let byte = takeHexNumber(digitCount: Self.digitsPerByte) {
      failedQueueBytes.append(UInt8(truncatingIfNeeded: byte))
    }
    workQueue = String(name[..<separator.lowerBound])
    failedQueue =
      failedQueueBytes.isEmpty
      ? RelatedQueueNames(of: workQueue).failedQueue : String(decoding: failedQueueBytes, as: UTF8.self)
  }

  /// The retry queues and the failed queue that workers may have used, by the routing key that is bound if they have.
  var queuesByRoutingKey: [String: String] {
    var queues = ["\(Self.discoveryRoutingKey)/\(workQueue)/failed": failedQueue]
    for delay in policy.possibleDelays {
      let routingKey = "\(Self.discoveryRoutingKey)/\(workQueue)/\(delay.milliseconds)"
      queues[routingKey] = DelayQueue.retry(of: workQueue, after: delay).name
    }
    return queues
  }
}
