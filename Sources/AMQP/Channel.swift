internal import CRabbitMQ
internal import Synchronization
internal import SystemSupport

/// Counts the sessions of all connections of the process, so that no two sessions have the same number.
private let sessionCounter: Atomic<Int> = Atomic(0)

/// The state of one channel during one session, which lasts from `channel.open` until the channel is closed.
///
/// A closed channel is replaced by a channel with another number, so that frames which still arrive for the closed
/// channel can be recognized and ignored.
struct Channel {
  /// What the `basic.qos-ok` for a `basic.qos` tells the caller, given that the broker reads a channel in order.
  enum Barrier: Equatable {
    /// The broker has read the publishes up to this tag.
    case publishes(upTo: UInt64)
    /// The broker has read the acks, nacks and rejects that were sent before the barrier.
    case acks
  }

  /// The highest channel number that most connections use, and that a pipelined log-in offers as `channel_max`.
  static let maxNumber: amqp_channel_t = 9
  /// The highest channel number for `Connection.setAsideTaskChannel()`, unless the broker's `channel_max` is lower.
  ///
  /// That setting's default is 2047 up to RabbitMQ 4.4.0, and 256 from 4.4.1 on.
  static let maxFurtherNumber: amqp_channel_t = 2047

  let number: amqp_channel_t
  let session: Int = sessionCounter.wrappingAdd(1, ordering: .relaxed).newValue
  /// How long the broker may be silent while a response is pending.
  private let rpcTimeout: Duration
  /// Whether `channel.open` was sent.
  private(set) var isOpen: Bool = false
  /// The tag of the latest publish; the first publish of a session has the tag 1.
  var lastPublishTag: UInt64 = 0
  /// One barrier for each `basic.qos` that awaits its `basic.qos-ok`, oldest first.
  var pendingBarriers: ArraySlice<Barrier> = []
  /// The queue of the `basic.consume` that awaits its `basic.consume-ok`.
  var pendingConsumeQueue: String?
  var isConsumingDirectReplies: Bool = false
  var transaction: AckTransaction
  var assembler: ContentAssembler = ContentAssembler()
  private var pendingResponseCount: Int = 0
  /// When the next response is overdue; `never` while no response is pending.
  private(set) var responseDeadline: Instant = .never

  init(number: amqp_channel_t, rpcTimeout: Duration) {
    self.number = number
    self.rpcTimeout = rpcTimeout
    transaction = AckTransaction(channel: number)
  }

  /// Sends `channel.open` unless the channel is open, without waiting for `channel.open-ok`.
  mutating func open(using writer: inout FrameWriter) throws(AMQPError) {
    guard !isOpen else { return }
    isOpen = true
    var open = unsafe amqp_channel_open_t()
    try unsafe writer.appendMethod(AMQP_CHANNEL_OPEN_METHOD, on: number, fields: &open)
  }

  /// Sends a synchronous method, and starts the timeout for its response.
  mutating func sendRequest(
    _ id: amqp_method_number_t, method: UnsafeMutableRawPointer, using writer: inout FrameWriter,
    operation: String = "use the channel"
  ) throws(AMQPError) {
    try open(using: &writer)
    try unsafe writer.appendMethod(id, on: number, fields: method, operation: operation)
    pendingResponseCount += 1
    resetResponseDeadline()
  }

  /// Records that a response has arrived, and restarts the timeout for the next one.
  mutating func recordResponse() {
    pendingResponseCount = max(0, pendingResponseCount - 1)
    resetResponseDeadline()
  }

  /// Restarts the timeout for the next response, if a response is pending.
  mutating func resetResponseDeadline() {
    responseDeadline = pendingResponseCount > 0 ? .after(rpcTimeout) : .never
  }
}
