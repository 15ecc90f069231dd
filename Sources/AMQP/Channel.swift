internal import CRabbitMQ
internal import Synchronization
internal import SystemSupport

/// Sessions are counted over all connections of the process, so that no two have the same number.
private let sessionCounter = Atomic<Int>(0)

/// A channel of a connection.
///
/// When it ends, one of another number takes its place, so that what still arrives for it is ignored.
struct Channel {
  /// The highest number, which the log-in agrees on.
  static let maxNumber: amqp_channel_t = 9

  let number: amqp_channel_t
  let session = sessionCounter.wrappingAdd(1, ordering: .relaxed).newValue
  /// How long the broker may be silent while it owes answers.
  private let rpcTimeout: Duration
  private(set) var isOpen = false
  /// Publish tags are counted from 1 in each session.
  var lastPublishTag: UInt64 = 0
  /// The last publish tags before each unanswered `basic.qos`; nil where it asks for a receipt of settlements.
  var pendingBarriers: ArraySlice<UInt64?> = []
  var isConsumingDirectReplies = false
  var assembler = ContentAssembler()
  private var pendingResponseCount = 0
  private(set) var responseDeadline = Instant.never

  init(number: amqp_channel_t, rpcTimeout timeout: Duration) {
    (self.number, self.rpcTimeout) = (number, timeout)
  }

  /// Opens the channel unless it is open, without waiting for the broker's reply.
  mutating func open(using writer: inout FrameWriter) throws(AMQPError) {
    guard !isOpen else { return }
    isOpen = true
    var open = unsafe amqp_channel_open_t()
    try unsafe writer.appendMethod(AMQP_CHANNEL_OPEN_METHOD, on: number, fields: &open)
  }

  /// Sends a method that the broker answers.
  mutating func sendRequest(
    _ id: amqp_method_number_t, method: UnsafeMutableRawPointer, using writer: inout FrameWriter,
    operation: String = "use the channel"
  ) throws(AMQPError) {
    try open(using: &writer)
    try unsafe writer.appendMethod(id, on: number, fields: method, operation: operation)
    resetResponseDeadline(pendingDelta: 1)
  }

  /// The time for the next answer begins again; the broker owes this number of further ones.
  mutating func resetResponseDeadline(pendingDelta change: Int = 0) {
    pendingResponseCount = max(0, pendingResponseCount + change)
    responseDeadline = pendingResponseCount > 0 ? .after(rpcTimeout) : .never
  }
}
