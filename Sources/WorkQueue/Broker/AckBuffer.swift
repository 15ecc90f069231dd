internal import AMQP

/// The acks, nacks and rejects of one session that have not been sent yet.
///
/// The owner flushes the buffer once in each turn of its loop, so that one `basic.ack` can cover many deliveries.
struct AckBuffer {
  /// From this number on, nacks are sent as one `basic.nack` if possible.
  ///
  /// A classic queue sorts each requeued message into those before it. With 90,000 single nacks, RabbitMQ 3.10 did not
  /// respond for a minute.
  private static let minCombinedNackCount: Int = 100
  /// From this number on, nacks that an older unsettled delivery keeps from being combined are sent in a transaction.
  ///
  /// At the commit, RabbitMQ 3.10 to 4.3 passes consecutive nacks to the queue together (`ManyNacksTests`). The number is
  /// high, because the channel stays in transaction mode.
  private static let minTransactionNackCount: Int = 500

  private var ackTags: [Delivery.Tag] = []
  /// The nacks and rejects.
  private var rejections: [Delivery.Settlement] = []
  /// Whether the buffer has no ack and no reject.
  private(set) var hasOnlyNacks: Bool = true
  /// The number of buffered tasks that were counted as done, whose results are lost if the connection ends now.
  private(set) var resultCount: Int = 0
  /// The number of `basic.ack`, `basic.nack` and `basic.reject` methods that were sent in this session.
  private(set) var flushedMethodCount: Int = 0
  /// The number of acks in this session for tasks that `ClogDetector` had exempted from the prefetch.
  var exemptAckCount: Int = 0
  /// Whether one of the sent methods has settled a task that was counted as done.
  private(set) var hasFlushedResults: Bool = false
  /// Whether the next flush is followed by a barrier, which shows when the broker has read the acks.
  ///
  /// The worker sets this after it has replaced a task by a copy, or has finished a suspect. The broker must read that ack
  /// before another suspect starts, because that task may kill the worker.
  var needsBarrier: Bool = false

  var isEmpty: Bool { ackTags.isEmpty && rejections.isEmpty }
  /// The number of deliveries whose settlements are buffered.
  var count: Int { ackTags.count + rejections.count }

  /// Buffers the ack, nack or reject of a delivery; `isResult` says that its task was counted as done.
  mutating func add(_ tag: Delivery.Tag, as disposition: Delivery.Disposition, isResult: Bool) {
    if disposition == .ack {
      ackTags.append(tag)
    } else {
      rejections.append(Delivery.Settlement(tag, as: disposition))
    }
    if disposition != .nackRequeue { hasOnlyNacks = false }
    if isResult { resultCount += 1 }
  }

  /// Empties the buffer, and returns the methods in the order in which they must be sent.
  ///
  /// One `basic.ack` covers all deliveries before `oldestUnsettledTag`, and later deliveries are acked singly. The
  /// nacks and rejects come first, because otherwise that `basic.ack` would cover their deliveries, too. If there are very
  /// many nacks, one `basic.nack` covers the deliveries instead, and comes last.
  mutating func takeAll(oldestUnsettledTag: UInt64?) -> [Delivery.Settlement] {
    let limit = oldestUnsettledTag ?? .max
    let settlements = combiningNacks(upTo: limit) ?? combiningAcks(upTo: limit)
    flushedMethodCount += settlements.count
    if resultCount > 0 { hasFlushedResults = true }
    ackTags.removeAll(keepingCapacity: true)
    rejections = []
    hasOnlyNacks = true
    resultCount = 0
    return settlements
  }

  private func combiningAcks(upTo limit: UInt64) -> [Delivery.Settlement] {
    var settlements = rejections
    for tag in ackTags where tag.number > limit { settlements.append(Delivery.Settlement(tag, as: .ack)) }
    let coveredCount = ackTags.count + rejections.count - settlements.count
    let lastCoveredTag = ackTags.lazy.filter { $0.number <= limit }.max { $0.number < $1.number }
    if let lastCoveredTag {
      settlements.append(Delivery.Settlement(lastCoveredTag, as: .ack, multiple: coveredCount > 1))
    }
    return settlements
  }

  /// Returns the methods with one `basic.nack` for all nacks up to a tag; nil if these nacks are few.
  private func combiningNacks(upTo limit: UInt64) -> [Delivery.Settlement]? {
    guard rejections.count >= Self.minCombinedNackCount else { return nil }
    func isCovered(_ rejection: Delivery.Settlement) -> Bool {
      rejection.disposition == .nackRequeue && rejection.tag.number <= limit
    }
    let coveredTags = rejections.filter(isCovered).map(\.tag)
    guard coveredTags.count >= Self.minCombinedNackCount,
      let lastTag = coveredTags.max(by: { $0.number < $1.number })
    else { return nil }
    return ackTags.map { Delivery.Settlement($0, as: .ack) } + rejections.filter { !isCovered($0) }
      + [Delivery.Settlement(lastTag, as: .nackRequeue, multiple: true)]
  }

  /// Writes all buffered methods to the connection, followed by a barrier if `needsBarrier` is set.
  ///
  /// With `holdsRest`, the unsettled deliveries are kept from timing out; see `HoldSchedule`.
  mutating func flush(to connection: Connection, oldestUnsettledTag: UInt64?, holdsRest: Bool = false) {
    let hasManyRejections: Bool = rejections.count >= Self.minTransactionNackCount
    let settlements: [Delivery.Settlement] = takeAll(oldestUnsettledTag: oldestUnsettledTag)
    if hasManyRejections, connection.brokerVersion != nil {
      let nackCount: Int = settlements.count { $0.disposition == .nackRequeue }
      if nackCount >= Self.minTransactionNackCount { connection.enterTransactionMode() }
    }
    connection.settle(settlements, holdsRest: holdsRest)
    // Sending fails only for a method that is larger than a frame, and the barrier's `basic.qos` has only a few bytes.
    if needsBarrier { try? connection.sendBarrier() }
    needsBarrier = false
    connection.flush()
  }
}
