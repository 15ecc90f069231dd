internal import AMQP

/// The acks, nacks and rejects of one session that have not been sent yet.
///
/// The owner flushes the buffer once in each turn of its loop, so that one `basic.ack` can cover many deliveries.
struct AckBuffer {
  /// The arguments of a `basic.ack`, which with `multiple` covers all deliveries up to `tag`.
  typealias Acknowledgement = (tag: Delivery.Tag, multiple: Bool)
  /// The arguments of a `basic.nack` or a `basic.reject`.
  typealias Rejection = (tag: Delivery.Tag, disposition: Delivery.Disposition)

  private var ackTags: [Delivery.Tag] = []
  private var rejections: [Rejection] = []
  /// The number of buffered tasks that were counted as done, whose results are lost if the connection ends now.
  private(set) var resultCount: Int = 0
  /// The number of `basic.ack`, `basic.nack` and `basic.reject` methods that were sent in this session.
  private(set) var flushedMethodCount: Int = 0
  /// Whether one of the sent methods has settled a task that was counted as done.
  private(set) var hasFlushedResults: Bool = false
  /// Whether the next flush is followed by a barrier, which shows when the broker has read the acks.
  ///
  /// The worker sets this after it has replaced a task by a copy that records a start. The broker must read the ack of
  /// the original before another task starts, because that task may kill the worker.
  var needsBarrier: Bool = false

  var isEmpty: Bool { ackTags.isEmpty && rejections.isEmpty }

  /// Buffers the ack, nack or reject of a delivery; `isResult` says that its task was counted as done.
  mutating func add(_ tag: Delivery.Tag, as disposition: Delivery.Disposition, isResult: Bool) {
    if disposition == .ack {
      ackTags.append(tag)
    } else {
      rejections.append((tag, disposition))
    }
    if isResult { resultCount += 1 }
  }

  /// Empties the buffer, and returns the methods to send.
  ///
  /// One `basic.ack` covers all deliveries before `oldestUnsettledTag`, and later deliveries are acked singly. The
  /// caller must send the nacks and rejects first, because otherwise that `basic.ack` would cover their deliveries,
  /// too.
  mutating func takeAll(oldestUnsettledTag: UInt64?) -> (rejections: [Rejection], acks: [Acknowledgement]) {
    let limit = oldestUnsettledTag ?? .max
    var acks: [Acknowledgement] = []
    for tag in ackTags where tag.number > limit { acks.append((tag, multiple: false)) }
    let coveredCount = ackTags.count - acks.count
    let lastCoveredTag = ackTags.lazy.filter { $0.number <= limit }.max { $0.number < $1.number }
    if let lastCoveredTag { acks.append((lastCoveredTag, multiple: coveredCount > 1)) }

    let takenRejections = rejections
    flushedMethodCount += takenRejections.count + acks.count
    if resultCount > 0 { hasFlushedResults = true }
    ackTags.removeAll(keepingCapacity: true)
    rejections = []
    resultCount = 0
    return (takenRejections, acks)
  }

  /// Writes all buffered methods to the connection, followed by a barrier if `needsBarrier` is set.
  mutating func flush(to connection: Connection, oldestUnsettledTag: UInt64?) {
    let (takenRejections, acks) = takeAll(oldestUnsettledTag: oldestUnsettledTag)
    for (tag, disposition) in takenRejections { connection.settle(tag, as: disposition) }
    for ack in acks { connection.settle(ack.tag, as: .ack, multiple: ack.multiple) }
    // Sending fails only for a method that is larger than a frame, and the barrier's `basic.qos` has only a few bytes.
    if needsBarrier { try? connection.sendBarrier() }
    needsBarrier = false
    connection.flush()
  }
}
