internal import AMQP

/// What the broker has to hear about the tasks of one session, at one moment of each turn.
struct AckBuffer {
  /// With `multiple`, it is for all deliveries up to this one.
  typealias Acknowledgement = (tag: Delivery.Tag, multiple: Bool)

  private var ackTags: [Delivery.Tag] = []
  private var rejections: [(tag: Delivery.Tag, end: Delivery.Disposition)] = []
  /// Number of tasks among them that are done: they are lost with the connection.
  private(set) var resultCount = 0
  /// Number of methods sent in this session, and whether one was about a task that is done.
  private(set) var (flushedMethodCount, hasFlushedResults) = (0, false)
  /// Whether the broker must have read this before another task starts, which may kill this worker: a copy that records a start
  /// was published.
  var needsBarrier = false

  var isEmpty: Bool { ackTags.isEmpty && rejections.isEmpty }

  mutating func add(_ tag: Delivery.Tag, as end: Delivery.Disposition, isResult: Bool) {
    if end == .ack { ackTags.append(tag) } else { rejections.append((tag, end)) }
    if isResult { resultCount += 1 }
  }

  /// Takes out all; `open` is the number of the oldest delivery that is not finished.
  ///
  /// One acknowledgement is for all before that; those after it are acknowledged singly. It may include tasks that return, so these
  /// are sent first.
  mutating func takeAll(
    oldestUnsettledTag open: UInt64?
  ) -> (returns: [(tag: Delivery.Tag, end: Delivery.Disposition)], acks: [Acknowledgement]) {
    let open = open ?? .max
    var acks: [Acknowledgement] = []
    for tag in ackTags where tag.number > open { acks.append((tag, false)) }
    let count = ackTags.count - acks.count
    let last = ackTags.lazy.filter { $0.number <= open }.max { $0.number < $1.number }
    if let last { acks.append((last, count > 1)) }
    defer {
      ackTags.removeAll(keepingCapacity: true)
      (rejections, resultCount) = ([], 0)
    }
    (flushedMethodCount, hasFlushedResults) = (
      flushedMethodCount + rejections.count + acks.count, hasFlushedResults || resultCount > 0
    )
    return (rejections, acks)
  }

  mutating func flush(to connection: Connection, oldestUnsettledTag open: UInt64?) {
    let (returns, acks) = takeAll(oldestUnsettledTag: open)
    for (tag, end) in returns { connection.settle(tag, as: end) }
    for ack in acks { connection.settle(ack.tag, as: .ack, multiple: ack.multiple) }
    // The only error is a method that is larger than a frame, and this one has ten bytes.
    if needsBarrier { try? connection.sendBarrier() }
    needsBarrier = false
    connection.flush()
  }
}
