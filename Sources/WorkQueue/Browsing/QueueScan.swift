internal import AMQP
internal import SystemSupport

/// Receives the first tasks of a queue in order, and holds the unacked tasks for a `ScanRequeue`.
///
/// The tasks are received by a sequence of consumers rather than by `basic.get`, because a quorum queue makes a
/// consumer of each `basic.get`, which takes a minute for 100,000 tasks. The exception is a classic queue with auto-delete,
/// which the end of a consumer would delete, and `basic.get` does not (`HarmlessReadingTests`).
///
/// The broker delivers a further task to a consumer for each ack. If the consumer is cancelled while such a delivery is
/// in flight, the task never arrives and loses its position in the queue. So a consumer is cancelled only when it holds
/// its full prefetch, or when the queue has no more ready tasks.
///
/// A scan that acks some of very many tasks uses several channels; see `ScanChannels`.
struct QueueScan {
  /// The way in which a task was received.
  enum Receiver: Equatable {
    case consumer(number: Int)
    case basicGet
  }

  private enum Phase: Equatable {
    /// There is no consumer, so the owner may publish copies to the queue without the scan receiving them.
    ///
    /// Each unacked task either stays in the queue, or is replaced by a copy before the next consumer starts.
    case idle
    /// `basic.consume` was sent.
    ///
    /// Up to RabbitMQ 4.2, the channel crashes if the consumer is cancelled before `basic.consume-ok`
    /// (`QueueScanTests`).
    case awaitingConsumeOk
    case receiving
    /// A `basic.get` was sent, usually to find out whether another consumer has taken the tasks that have not arrived.
    ///
    /// The response arrives behind all deliveries that are in flight.
    case awaitingGetResponse
    /// The first consumer gets none of the ready tasks, and a barrier was sent, which a delivery would have to precede.
    case awaitingStandbyCheck
    /// `basic.cancel` was sent; `isLast` if the queue is empty, so that no further consumer follows.
    case awaitingCancelOk(isLast: Bool)
    /// A barrier was sent behind the last acks of a channel that is about to be set aside.
    case awaitingLastAcks
    /// The scan `usesBasicGet`, and has the response to its last request.
    case betweenGets
    case done
  }

  /// How long to wait for an expected task before checking whether the queue is empty.
  private static let deliveryTimeout: Duration = .seconds(1)
  /// The number of checks after which the scan stops waiting for tasks that other consumers hold.
  private static let maxChecksForOtherConsumers: Int = 5
  /// The number of checks after which `basic.get` is sent although the broker reports ready tasks.
  private static let maxChecksBeforeGet: Int = 10
  /// The number of checks in a row that must find the scan's consumer standing by.
  private static let minStandbyCount: Int = 2
  /// How long to repeat a passive declare whose status lacks the scan's own consumer.
  private static let recountTimeout: Duration = .seconds(5)

  /// The prefetch of the first consumer, which is small because the size of the tasks is still unknown.
  private static let maxFirstPrefetch: Int = 10
  /// The usual limit of a prefetch, unless the owner sets another.
  static let defaultMaxUsualPrefetch: Int = 2000
  /// The usual limit for the bodies that one consumer prefetches, because the broker holds them all in memory.
  private static let maxPrefetchedBytes: Int = 64 << 20
  /// The number of consumers after which `minPrefetch` applies, which leaves room for more below the limit of 32.
  private static let prefetchGrowthThreshold: Int = 16
  /// The offset that gives all consumer numbers four digits, so that the consumer tags sort in the order of the
  /// numbers.
  private static let consumerTagOffset: Int = 1000

  let scannedQueue: ScannedQueue
  /// Whether to wait for tasks that other consumers hold.
  private let waitsForOtherConsumers: Bool
  /// The limit of a prefetch, which only `minPrefetch` exceeds.
  private let maxUsualPrefetch: Int
  /// Whether each task is fetched by `basic.get`, without any consumer.
  private let usesBasicGet: Bool
  private var phase: Phase
  /// The number of tasks in the queue as far as it is known, including the tasks that were received.
  private var expectedCount: Int
  private(set) var receivedCount: Int = 0
  /// The total size of the bodies of the received tasks.
  private(set) var receivedByteCount: Int = 0
  /// The delivery tags of the current channel's tasks that are not to be acked.
  private(set) var unacked: TagWindow<Receiver> = TagWindow()
  private var channels: ScanChannels
  /// Whether the current channel has started its last consumer.
  private var isChannelEnding: Bool = false
  /// The value of `ScanChannels.singleAckCount` at the last barrier.
  private var singleAckCountAtBarrier: Int = 0
  /// The number of the current consumer, counted from 1 on each channel.
  private var consumerNumber: Int = 0
  private var consumerUnackedCount: Int = 0
  private var consumerPrefetch: Int = 0
  /// How often the most recent task was requeued before.
  ///
  /// This is 0 for a classic queue, which counts no deliveries, and requeues each task at its original position.
  private var lastDeliveryCount: Int = 0
  /// When the scan last received a task, started a consumer or checked whether the queue is empty.
  private var lastActivityTime: Instant = .now
  /// How often the scan has checked whether the queue is empty since the most recent task.
  private var emptinessCheckCount: Int = 0
  private var standbyCount: Int = 0

  init(
    queue: String, readyCount: Int, hasOtherConsumers: Bool = false, waitsForOtherConsumers: Bool = false,
    maxUsualPrefetch: Int = defaultMaxUsualPrefetch, mayAckManyTasks: Bool = false,
    usesBasicGet: Bool = false,
    on connection: Connection
  ) {
    self.usesBasicGet = usesBasicGet
    phase = usesBasicGet ? .betweenGets : .idle
    scannedQueue = ScannedQueue(name: queue, hasOtherConsumers: hasOtherConsumers, connection: connection)
    channels = ScanChannels(isEnabled: mayAckManyTasks)
    self.maxUsualPrefetch = maxUsualPrefetch
    self.expectedCount = readyCount
    self.waitsForOtherConsumers = waitsForOtherConsumers
  }

  var connection: Connection { scannedQueue.connection }
  /// Whether the broker may have delivered tasks, even if none has arrived in full.
  var hasBegun: Bool { consumerNumber > 0 || receivedCount > 0 }
  var isFinished: Bool { phase == .done }
  /// Whether the scan has no consumer, which would receive what is published to the queue.
  var isIdle: Bool { phase == .idle || isFinished }
  /// Whether the scan has asked for a further channel, and has received no task on it yet.
  var isOpeningFurtherChannel: Bool {
    phase == .awaitingConsumeOk && consumerNumber == 1 && !channels.setAsideTaskCounts.isEmpty
  }

  /// When to call `receiveNext(upTo:maxPrefetch:)` if no event arrives before.
  var nextDeadline: Instant {
    switch phase {
    case .receiving: receivedCount >= expectedCount ? .past : lastProgressTime + Self.deliveryTimeout
    case .awaitingGetResponse: lastProgressTime + rpcTimeout
    case .idle, .betweenGets: .past
    case .awaitingConsumeOk, .awaitingStandbyCheck, .awaitingCancelOk, .awaitingLastAcks, .done: .never
    }
  }

  /// The start of a timeout, which bytes on the connection postpone because a large body arrives in many frames.
  private var lastProgressTime: Instant { max(lastActivityTime, connection.lastProgressAt) }
  private var rpcTimeout: Duration { connection.options.rpcTimeout }
  private var queue: String { scannedQueue.name }
  private var averageByteCount: Int { max(1, receivedByteCount / max(1, receivedCount)) }

  // MARK: Receiving

  /// Returns the next task without waiting, or nil if no task has arrived yet or the scan `isFinished`.
  ///
  /// The task stays in `unacked` until `removeUnacked(_:)`. The scan finishes when it has received `targetCount` tasks,
  /// and one consumer receives at most `maxPrefetch` of them. Both limits are exceeded if that is necessary to keep the
  /// order of the queue.
  ///
  /// - Throws: `unsupported` if the queue is a stream or delivers only to another consumer, or `timedOut`.
  mutating func receiveNext(upTo targetCount: Int, maxPrefetch: Int = .max) throws(AMQPError) -> Delivery? {
    while true {
      if phase == .idle { try startNextConsumerOrFinish(upTo: targetCount, maxPrefetch: maxPrefetch) }
      if phase == .betweenGets {
        if receivedCount < targetCount { try sendGet() } else { phase = .done }
      }
      if isFinished { return nil }
      if phase == .receiving, consumerUnackedCount >= consumerPrefetch { try cancelConsumer(isLast: false) }
      let event = try pollEvent()
      switch (phase, event) {
      case (_, .delivered(let task)):
        if phase == .awaitingStandbyCheck { phase = .receiving }
        consumerUnackedCount += 1
        recordDelivery(task, by: .consumer(number: consumerNumber))
        // The cancel must precede the ack of this task, which would bring a further one.
        if isChannelEnding, phase == .receiving { try cancelConsumer(isLast: false) }
        return task
      case (.awaitingGetResponse, .getResponse(let task?)):
        phase = usesBasicGet ? .betweenGets : .receiving
        recordDelivery(task, by: .basicGet)
        return task
      case (.awaitingGetResponse, .getResponse(nil)) where usesBasicGet: phase = .done
      case (.awaitingGetResponse, .getResponse(nil)): try handleEmptyQueue()
      case (.awaitingStandbyCheck, .barrierReached): try recordStandby()
      case (.awaitingLastAcks, .barrierReached) where !connection.hasPendingBarrier: setAsideChannel()
      case (_, .barrierReached):
        // The broker is still working through acks, which are no reason to look for missing tasks.
        lastActivityTime = .now
        emptinessCheckCount = 0
      case (.awaitingConsumeOk, .consumeOK): phase = .receiving
      case (.awaitingCancelOk(let isLast), .consumerCancelled):
        phase = isLast ? .done : .idle
        return nil
      case (_, .consumerCancelled):
        // The broker also cancels a consumer when a quorum queue gets a new leader (story `moving-source`).
        throw makeError(.unavailable, detail: "the queue was deleted or has moved to another node")
      case (_, nil) where !nextDeadline.hasPassed: return nil
      case (.receiving, nil): try checkForMoreTasks()
      case (_, nil): throw makeError(.timedOut, detail: "the broker did not answer in time")
      default: break
      }
    }
  }

  /// Finds out why the consumer receives nothing: the queue is empty, the broker is slow, or others took the tasks.
  private mutating func checkForMoreTasks() throws(AMQPError) {
    if receivedCount > 0 && receivedCount >= expectedCount {
      try refreshExpectedCount()
      if expectedCount == receivedCount { try cancelConsumer(isLast: true) }
      return
    }
    lastActivityTime = .now
    emptinessCheckCount += 1
    if receivedCount == 0 {
      let status = try fetchCounts()
      if status.readyCount > 0, status.consumerCount > 1 {
        expectedCount = max(expectedCount, status.readyCount)
        try connection.sendBarrier()
        phase = .awaitingStandbyCheck
        return
      }
      standbyCount = 0
      // The first count may have been a false zero. A `basic.get` would then take a task that the count after the first
      // delivery misses (`QueueScanTests`).
      if expectedCount == 0, status.readyCount > 0 {
        expectedCount = status.readyCount
        return
      }
    } else if emptinessCheckCount < Self.maxChecksBeforeGet {
      // A slow broker may still have tasks for the consumer, and a task from `basic.get` would overtake these tasks.
      // This was seen with 100,000 tasks on a busy RabbitMQ 3.10.
      if try fetchCounts().readyCount > 0 { return }
    }
    try sendGet()
  }

  private mutating func sendGet() throws(AMQPError) {
    lastActivityTime = .now
    try connection.get(queue: queue)
    phase = .awaitingGetResponse
  }

  /// Records that the consumer stands by behind a single active consumer, and throws if the last check has found that, too.
  ///
  /// A quorum queue would refuse `basic.get` then. A classic queue permits it, so that the scan would take tasks from under
  /// the active consumer, out of their order (`SingleActiveConsumerTests`).
  private mutating func recordStandby() throws(AMQPError) {
    phase = .receiving
    lastActivityTime = .now
    standbyCount += 1
    guard standbyCount >= Self.minStandbyCount else { return }
    try connection.closeChannel()
    connection.flush()
    throw makeError(
      .unsupported, detail: "it delivers only to another consumer", reason: .singleActiveConsumer)
  }

  /// Handles `basic.get-empty`, which ends the scan unless it waits for other consumers.
  private mutating func handleEmptyQueue() throws(AMQPError) {
    phase = .receiving
    // Another scan may hold the tasks, and requeues them soon.
    if waitsForOtherConsumers, unacked.isEmpty, emptinessCheckCount < Self.maxChecksForOtherConsumers {
      return
    }
    expectedCount = receivedCount
    try cancelConsumer(isLast: true)
  }

  private func pollEvent() throws(AMQPError) -> Event? {
    do throws(AMQPError) {
      return try connection.nextEvent(gettingFrom: queue, within: .zero)
    } catch {
      // A stream refuses the consumer. It refuses `basic.get` with a clearer reason, so that error is thrown instead.
      if error.kind == .unsupported, phase == .awaitingConsumeOk {
        _ = try connection.getTask(of: queue, within: rpcTimeout)
      }
      throw error
    }
  }

  private mutating func recordDelivery(_ task: Delivery, by receiver: Receiver) {
    receivedCount += 1
    receivedByteCount += task.message.body.count
    lastActivityTime = .now
    emptinessCheckCount = 0
    unacked.append(receiver, tag: task.tag.number)
    let headers = task.message.properties.headers
    let deliveryCount = headers?.count(forHeader: "x-delivery-count") ?? 0
    let acquiredCount = headers?.count(forHeader: "x-acquired-count") ?? 0
    lastDeliveryCount = task.isRedelivered ? max(deliveryCount, acquiredCount) : 0
  }

  /// Records that the caller will ack a task, and returns whether the task was still in `unacked`.
  mutating func removeUnacked(_ task: Delivery) -> Bool {
    assert(task.tag.session == connection.session, "a channel is set aside only after all its acks")
    if unacked.first?.tag != task.tag.number { channels.singleAckCount += 1 }
    guard let receiver = unacked.remove(task.tag.number) else { return false }
    if receiver == .consumer(number: consumerNumber) { consumerUnackedCount -= 1 }
    return true
  }

  /// Sends a barrier after every so many single acks; call this when the acks are sent.
  ///
  /// The responses show that a broker is working, even if it needs minutes for the acks before a request.
  mutating func didSendAcks() throws(AMQPError) {
    guard channels.singleAckCount - singleAckCountAtBarrier >= ScanChannels.manySingleAcks else { return }
    singleAckCountAtBarrier = channels.singleAckCount
    try connection.sendBarrier()
    connection.flush()
  }

  /// Counts the queue's tasks again by a passive declare, and returns their number including the received tasks.
  @discardableResult
  mutating func refreshExpectedCount() throws(AMQPError) -> Int {
    expectedCount = try receivedCount + fetchCounts().readyCount
    return expectedCount
  }

  /// Returns the numbers of ready tasks and of consumers, which are 0 if the queue does not exist.
  ///
  /// RabbitMQ 3.10 to 4.3 reports no tasks and no consumers for a quorum queue whose leader does not respond in time.
  /// While the scan has a consumer, such a status is false however promptly it arrives, and would end the scan early.
  /// So the passive declare is repeated (`MoveTests`, "does not believe a second report of an empty queue").
  ///
  /// - Throws: `unavailable` if the broker does not count the scan's consumer within `recountTimeout`.
  private func fetchCounts() throws(AMQPError) -> (readyCount: Int, consumerCount: Int) {
    let deadline = Instant.after(Self.recountTimeout)
    while let status = try scannedQueue.fetchStatus() {
      let isFalseStatus = phase == .receiving && status.readyCount == 0 && status.consumerCount == 0
      if !isFalseStatus { return (Int(status.readyCount), Int(status.consumerCount)) }
      if deadline.hasPassed { throw makeError(.unavailable, detail: "the broker cannot count its tasks") }
    }
    return (0, 0)
  }

  private func makeError(_ kind: AMQPError.Kind, detail: String, reason: AMQPError.Reason? = nil) -> AMQPError
  {
    AMQPError(kind, operation: "get tasks of queue '\(queue)'", detail: detail, reason: reason)
  }

  // MARK: Consumers

  private mutating func startNextConsumerOrFinish(upTo targetCount: Int, maxPrefetch: Int) throws(AMQPError) {
    let needsMoreTasks = receivedCount < targetCount
    if needsMoreTasks, receivedCount > 0, receivedCount >= expectedCount { try refreshExpectedCount() }
    guard let taskCount = taskCountForNextConsumer(upTo: targetCount) else {
      phase = .done
      return
    }
    if isChannelEnding {
      try connection.sendBarrier()
      phase = .awaitingLastAcks
      return
    }
    isChannelEnding = channels.isChannelFull(
      unackedCount: unacked.count, unreadCount: expectedCount - receivedCount,
      furtherChannelCount: connection.furtherChannelCount, hasManyConsumers: minPrefetch > 0)
    var prefetch = prefetch(forTaskCount: taskCount)
    if needsMoreTasks { prefetch = min(prefetch, max(maxPrefetch, minPrefetch)) }
    // A further channel can make the broker close the connection, and lose the acks that it has buffered. The
    // `basic.consume` of a last consumer flushes that buffer, and one task is too few to fill it again.
    try startConsumer(prefetch: isChannelEnding ? 1 : prefetch)
  }

  private mutating func setAsideChannel() {
    connection.setAsideTaskChannel()
    channels.setAsideTaskCounts.append(unacked.count)
    unacked = TagWindow()
    consumerNumber = 0
    isChannelEnding = false
    phase = .idle
  }

  /// Returns how many tasks the next consumer should receive, or nil if the scan needs no further consumer.
  private func taskCountForNextConsumer(upTo targetCount: Int) -> Int? {
    if receivedCount == 0 {
      // The first consumer starts even if the ready count is 0, because the broker may report 0 until it has requeued
      // the tasks of a killed process.
      return targetCount > 0 ? max(1, min(targetCount, expectedCount)) : nil
    }
    if receivedCount < targetCount {
      let missingCount = min(targetCount, expectedCount) - receivedCount
      return missingCount > 0 ? missingCount : nil
    }
    // A quorum queue puts requeued tasks behind the tasks that were requeued earlier, so the scan continues until it
    // receives a task that was never requeued (`MoveTests`, "keeps the order of a queue that was looked at"). Each
    // scan of the same tasks thus requeues one task more than the previous scan.
    guard lastDeliveryCount > 0, receivedCount < expectedCount else { return nil }
    return min(expectedCount - receivedCount, max(lastDeliveryCount + 1, receivedCount - targetCount))
  }

  /// Returns the prefetch of a consumer that should receive `taskCount` tasks, limited by the size of the tasks.
  private func prefetch(forTaskCount taskCount: Int) -> Int {
    guard receivedCount > 0 else { return min(taskCount, Self.maxFirstPrefetch) }
    let usualLimit = min(maxUsualPrefetch, Self.maxPrefetchedBytes / averageByteCount)
    return min(taskCount, max(1, usualLimit, minPrefetch), Int(UInt16.max))
  }

  /// The prefetch that lets a late consumer hold as many tasks as all earlier consumers together.
  ///
  /// This limits the number of consumers that hold tasks, because `ScanRequeue` keeps the order for
  /// no more than 32 consumers.
  private var minPrefetch: Int { consumerNumber < Self.prefetchGrowthThreshold ? 0 : unacked.count }

  private var consumerTag: String { "#\(Self.consumerTagOffset + consumerNumber) \(connection.options.name)" }

  private mutating func startConsumer(prefetch: Int) throws(AMQPError) {
    consumerNumber += 1
    consumerUnackedCount = 0
    consumerPrefetch = prefetch
    phase = .awaitingConsumeOk
    lastActivityTime = .now
    // The low priority lets idle workers receive new tasks before the scan does. A stream has no consumer priorities,
    // and refuses the argument.
    try connection.consume(
      queue: queue, consumerTag: consumerTag, prefetch: UInt16(prefetch), manualAck: true,
      arguments: ["x-priority": .int64(-1)])
  }

  private mutating func cancelConsumer(isLast: Bool) throws(AMQPError) {
    phase = .awaitingCancelOk(isLast: isLast)
    try connection.cancel(consumerTag: consumerTag)
  }

  // MARK: Ending

  /// The tasks to requeue, once the scan `isFinished`.
  var requeue: ScanRequeue {
    assert(isFinished, "a consumer would receive the requeued tasks again")
    return ScanRequeue(
      queue: scannedQueue, setAsideTaskCounts: channels.setAsideTaskCounts, unackedCount: unacked.count,
      lastUnackedTag: unacked.entries.last { $0.element != nil }?.tag)
  }

  /// Returns a scan on one channel of a new connection, after the broker has closed this scan's connection.
  ///
  /// The new scan counts the `removedCount` tasks that have left the queue as received.
  func restarted(on newConnection: Connection, removedCount: Int) throws(AMQPError) -> QueueScan {
    var scan = QueueScan(
      queue: queue, readyCount: expectedCount, hasOtherConsumers: scannedQueue.hasOtherConsumers,
      waitsForOtherConsumers: waitsForOtherConsumers, maxUsualPrefetch: maxUsualPrefetch, on: newConnection)
    scan.receivedCount = removedCount
    scan.receivedByteCount = removedCount * averageByteCount
    _ = try scan.scannedQueue.waitForRequeue(
      of: receivedCount - removedCount, besideReadyCount: expectedCount - receivedCount)
    return scan
  }
}
