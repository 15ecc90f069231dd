internal import AMQP
internal import SystemSupport

/// An empty queue with which a worker has reported a work queue before there was the list: see `QueueRegistry`.
///
/// Its name has the work queue, the retry delays and the failed queue. A message to `amq.direct` with `key` expires in each
/// mark at once, and the broker dead-letters it to who asks. Further keys are bound for the queues that were used.
struct LegacyRegistryQueue {
  static let exchange = "amq.direct"
  static let discoveryRoutingKey = "workq/marks"
  static let replyRoutingKey = "workq/marks/answers"
  /// The hexadecimal digits of a delay in milliseconds.
  private static let delayDigitCount = 10

  let workQueue: String
  private let policy: RetryPolicy
  private let failedQueue: String

  /// nil for the name of another queue.
  init?(name: String) {
    guard let start = name.ranges(of: ".worker.0").last else { return nil }
    var rest = name[start.upperBound...]
    func next(_ count: Int) -> Int64? {
      defer { rest = rest.dropFirst(count) }
      return rest.utf8.count < count ? nil : Int64(rest.prefix(count), radix: 16)
    }
    guard let first = next(Self.delayDigitCount), let last = next(Self.delayDigitCount),
      (0...last).contains(first)
    else {
      return nil
    }
    var policy = RetryPolicy()
    (policy.initialDelay, policy.maxDelay) = (.milliseconds(first), .milliseconds(last))
    var bytes: [UInt8] = []
    while let byte = next(2) { bytes.append(UInt8(truncatingIfNeeded: byte)) }
    workQueue = String(name[..<start.lowerBound])
    self.policy = policy
    failedQueue = bytes.isEmpty ? "\(workQueue).failed" : String(decoding: bytes, as: UTF8.self)
  }

  /// Which queue each of its further keys stands for.
  var queuesByRoutingKey: [String: String] {
    var keys = ["\(Self.discoveryRoutingKey)/\(workQueue)/failed": failedQueue]
    for delay in policy.possibleDelays {
      keys["\(Self.discoveryRoutingKey)/\(workQueue)/\(delay.milliseconds)"] =
        DelayQueue.retry(of: workQueue, after: delay).name
    }
    return keys
  }
}

/// Asks all marks of a virtual host which queues they report.
final class LegacyRegistryReader {
  /// For how long no answer must come.
  private static let idleTimeout = Duration.milliseconds(300)

  private let connection: Connection
  private let replyQueue: String
  private(set) var records: [QueueRegistry.Record] = []
  /// When all answers have come.
  private(set) var deadline = Instant.never

  /// Begins to ask; the name of its own queue is one that workers of `workQueue` may use.
  init(on connection: Connection, workQueue: String) throws(AMQPError) {
    self.connection = connection
    replyQueue = "\(workQueue).worker.\(String(UInt32.random(in: 0x1000_0000...(.max)), radix: 16))"
    var queue = Queue(name: replyQueue, arguments: ["x-queue-type": .text("classic")])
    (queue.isDurable, queue.isExclusive) = (false, true)
    try connection.send(.declare(queue))
    try connection.send(
      .bind(
        replyQueue, exchange: LegacyRegistryQueue.exchange, routingKey: LegacyRegistryQueue.replyRoutingKey))
  }

  func handle(_ event: Event) throws(AMQPError) {
    switch event {
    case .queueResponse(.bind, .success):
      try connection.consume(queue: replyQueue, consumerTag: "", prefetch: nil, manualAck: false)
      try publishQueries(routingKeys: [LegacyRegistryQueue.discoveryRoutingKey])
    case .queueResponse(_, .failure): deadline = .past  // without the permissions, there are no marks either
    case .delivered(let answer):
      guard let death = DeathRecord.all(in: answer.message.properties.headers).first,
        let mark = LegacyRegistryQueue(name: death.queue)
      else { return }
      if let name = mark.queuesByRoutingKey[death.routingKey] {
        records.append(QueueRegistry.Record(workQueue: mark.workQueue, relatedQueue: name))
      } else {
        try publishQueries(routingKeys: mark.queuesByRoutingKey.keys)
      }
    default: break
    }
  }

  private func publishQueries(routingKeys keys: some Sequence<String>) throws(AMQPError) {
    let message = Message(body: [], properties: Message.Properties(deliveryMode: .transient))
    for key in keys {
      _ = try connection.publish(message, exchange: LegacyRegistryQueue.exchange, routingKey: key)
    }
    deadline = .after(Self.idleTimeout)
  }
}
