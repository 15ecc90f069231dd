internal import AMQP
internal import SystemSupport

/// An empty queue with which a worker has reported a work queue before there was the list: see `QueueList`.
///
/// Its name has the work queue, the retry delays and the failed queue. A message to `amq.direct` with `key` expires in each
/// mark at once, and the broker dead-letters it to who asks. Further keys are bound for the queues that were used.
struct QueueMark {
  static let exchange = "amq.direct"
  static let key = "workq/marks"
  static let answerKey = "workq/marks/answers"
  /// The hexadecimal digits of a delay in milliseconds.
  private static let digits = 10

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
    guard let first = next(Self.digits), let last = next(Self.digits), (0...last).contains(first) else {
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
  var keys: [String: String] {
    var keys = ["\(Self.key)/\(workQueue)/failed": failedQueue]
    for delay in policy.possibleDelays {
      keys["\(Self.key)/\(workQueue)/\(delay.milliseconds)"] =
        DelayQueue.retry(of: workQueue, after: delay).name
    }
    return keys
  }
}

/// Asks all marks of a virtual host which queues they report.
final class MarkReader {
  /// For how long no answer must come.
  private static let quietTime = Duration.milliseconds(300)

  private let connection: Connection
  private let answers: String
  private(set) var records: [QueueList.Record] = []
  /// When all answers have come.
  private(set) var end = Instant.never

  /// Begins to ask; the name of its own queue is one that workers of `workQueue` may use.
  init(on connection: Connection, beside workQueue: String) throws(AMQPError) {
    self.connection = connection
    answers = "\(workQueue).worker.\(String(UInt32.random(in: 0x1000_0000...(.max)), radix: 16))"
    var queue = Queue(name: answers, arguments: ["x-queue-type": .text("classic")])
    (queue.isDurable, queue.isExclusive) = (false, true)
    try connection.send(.declare(queue))
    try connection.send(.bind(answers, exchange: QueueMark.exchange, routingKey: QueueMark.answerKey))
  }

  func take(_ event: Event) throws(AMQPError) {
    switch event {
    case .queueResponse(.bind, .success):
      try connection.consume(queue: answers, consumerTag: "", prefetch: nil, manualAck: false)
      try ask([QueueMark.key])
    case .queueResponse(_, .failure): end = .past  // without the permissions, there are no marks either
    case .delivered(let answer):
      guard let death = DeadLetter.history(answer.message.properties.headers).first,
        let mark = QueueMark(name: death.queue)
      else { return }
      if let name = mark.keys[death.routingKey] {
        records.append(QueueList.Record(workQueue: mark.workQueue, name: name))
      } else {
        try ask(mark.keys.keys)
      }
    default: break
    }
  }

  private func ask(_ keys: some Sequence<String>) throws(AMQPError) {
    let message = Message(body: [], properties: Message.Properties(deliveryMode: .transient))
    for key in keys {
      _ = try connection.publish(message, exchange: QueueMark.exchange, routingKey: key)
    }
    end = .after(Self.quietTime)
  }
}
