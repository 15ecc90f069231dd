internal import AMQP
internal import SystemSupport

/// A consumer's subscription to its queue, from `basic.consume` to `basic.cancel-ok`, and then the next one.
struct Subscription {
  enum State {
    case inactive
    /// `basic.consume` was sent.
    case starting
    case active
    /// `basic.cancel` was sent, and deliveries may still arrive.
    case cancelling
  }

  /// From this number on, the deliveries behind a `basic.cancel` are too many to be nacked as they arrive.
  private static let minManyLateDeliveries: Int = 100

  private let queue: String
  private let baseTag: String
  private let priority: Int32
  private(set) var state: State = .inactive
  /// The prefetch count of the session's last subscription, where zero means no limit.
  private(set) var prefetch: UInt16 = 0
  /// The number of deliveries to the current subscription.
  private(set) var receivedCount: Int = 0
  private var receivedCountAtCancel: Int = 0
  /// The number of subscriptions so far; each gets a new consumer tag, because the broker may still know the last tag.
  private(set) var count: Int = 0
  /// The number of the oldest subscription that the queue may count; a quorum queue counts a cancelled one with unacked tasks.
  private var oldestCountedNumber: Int = 1
  /// The state and the number of subscriptions at `beginCount()`.
  private var atCount: (state: State, count: Int) = (.inactive, 0)

  init(queue: String, baseTag: String, priority: Int32) {
    self.queue = queue
    self.baseTag = baseTag
    self.priority = priority
  }

  var hasFilledPrefetch: Bool { prefetch > 0 && receivedCount >= prefetch }
  /// Whether many deliveries have arrived since `basic.cancel`, and more may follow.
  var hasManyLateDeliveries: Bool {
    state == .cancelling && receivedCount - receivedCountAtCancel >= Self.minManyLateDeliveries
  }
  /// How many of this consumer's subscriptions the response to the last passive declare can include.
  var countedSubscriptions: ClosedRange<Int> {
    (wasThroughoutCount(.active) ? 1 : 0)...(count + 1 - oldestCountedNumber)
  }
  private var consumerTag: String { count == 1 ? baseTag : "\(baseTag)-\(count)" }

  /// Sends `basic.qos` and `basic.consume`; with `requestsTimeout`, the consumer asks for its own consumer timeout.
  mutating func start(demand: Demand, requestsTimeout: Bool, on connection: Connection?) throws(AMQPError) {
    assert(state == .inactive, "a consumer has one subscription at a time")
    prefetch =
      switch demand {
      case .nothing: 1
      case .upTo(let limit): limit
      case .unlimited: 0
      }
    state = .starting
    receivedCount = 0
    count += 1
    // Even the default priority is sent, because RabbitMQ refuses it for a stream, which cannot be a work queue
    // (`SpecialQueueTests`).
    var arguments: FieldTable = ["x-priority": .int32(priority)]
    if requestsTimeout {
      arguments["x-consumer-timeout"] = .int64(ConsumerTimeout.requestedLimit.milliseconds)
    }
    try connection?.consume(
      queue: queue, consumerTag: consumerTag, prefetch: prefetch, manualAck: true, arguments: arguments)
  }

  /// Sends `basic.cancel`.
  mutating func cancel(on connection: Connection?) throws(AMQPError) {
    assert(state == .active, "only an active subscription is cancelled")
    state = .cancelling
    receivedCountAtCancel = receivedCount
    try connection?.cancel(consumerTag: consumerTag)
  }

  /// Returns whether the subscription has been in a state ever since the last passive declare was sent.
  func wasThroughoutCount(_ expected: State) -> Bool { state == expected && atCount == (state, count) }

  /// Records that a passive declare is sent.
  mutating func beginCount() { atCount = (state, count) }

  /// Records that the queue has applied all acks, and that this subscription has delivered the oldest unacked task.
  mutating func recordAppliedAcks(oldestUnacked number: Int?) {
    oldestCountedNumber = number ?? (state == .inactive ? count + 1 : count)
  }

  /// Records `basic.consume-ok`.
  mutating func didStart() { state = .active }

  mutating func recordDelivery() { receivedCount += 1 }

  /// Records `basic.cancel-ok`; the session and its delivery tags live on.
  mutating func didCancel() {
    state = .inactive
    receivedCount = 0
  }

  /// Records that the subscription's channel is gone.
  mutating func reset() {
    didCancel()
    prefetch = 0
  }
}
