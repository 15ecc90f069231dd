/// A message in a queue of the model; a message that is routed to several queues has one object in each.
final class QueuedMessage {
  let body: [UInt8]
  let properties: Properties
  let exchange: String
  let routingKey: String
  /// The task of which this message is a copy; nil for other messages, such as replies.
  let task: TaskRecord?
  /// The position at which the message was enqueued, counted from 0 in each queue.
  var sequenceNumber = 0
  /// The number of failed deliveries, which a quorum queue reports in `x-delivery-count`.
  var deliveryCount = 0
  /// The number of deliveries, from which a quorum queue derives `x-acquired-count`.
  var acquiredCount = 0
  var isRedelivered = false
  var expiryTime = Time.never
  /// When the message was enqueued, was last requeued, or came to the end of a delay.
  var readyTime = Time.zero
  /// The last `readyTime` that was not the end of a reading.
  var waitingSince = Time.zero
  /// The program whose consumer had the message before it was last requeued.
  weak var lastHolder: Program?
  /// The record of the first time that the message was dead-lettered.
  var death: DeadLetterRecord?

  init(body: [UInt8], properties: Properties, exchange: String = "", routingKey: String, task: TaskRecord?) {
    self.body = body
    self.properties = properties
    self.exchange = exchange
    self.routingKey = routingKey
    self.task = task
  }

  /// Returns a message with the same content, for another queue.
  func makeCopy() -> QueuedMessage {
    QueuedMessage(body: body, properties: properties, exchange: exchange, routingKey: routingKey, task: task)
  }

  /// Writes the `basic.deliver` frame that precedes the message's content.
  func writeDeliver(to writer: inout WireWriter, on channel: UInt16, consumerTag: String, tag: UInt64) {
    writer.methodFrame(.deliver, on: channel) { writer in
      writer.shortString(consumerTag)
      writer.number(tag)
      writer.number(UInt8(isRedelivered ? 1 : 0))
      writer.shortString(exchange)
      writer.shortString(routingKey)
    }
  }

  /// Writes the content header and the body, and adds the queue's `counts` and the dead-letter record as headers.
  func writeContent(
    to writer: inout WireWriter, on channel: UInt16, counts: [(name: String, count: Int)] = []
  ) {
    var headers = counts.map { ($0.name, HeaderValue.count($0.count)) }
    if let death {
      headers.append(("x-first-death-queue", .text(death.queue)))
      headers.append(("x-death", .encoded(type: "A", death.encoded)))
    }
    writer.frame(FrameType.contentHeader, on: channel) { writer in
      writer.number(Method.basicClassID)
      writer.number(UInt16(0))  // The weight is unused.
      writer.number(UInt64(body.count))
      properties.write(to: &writer, adding: headers)
    }
    if !body.isEmpty { writer.frame(FrameType.contentBody, on: channel) { $0.add(body) } }
  }
}

extension DefaultStringInterpolation {
  /// Writes a message as the id of its task, or as "-" if it is not a task.
  mutating func appendInterpolation(_ message: QueuedMessage) {
    appendInterpolation(message.task.map { "\($0.id)" } ?? "-")
  }
}

/// Where and when a message expired and was dead-lettered.
struct DeadLetterRecord {
  /// The wall clock of the programs at the start of a story, in seconds since 1970.
  private static let wallClockAtStart: Int64 = 1_790_001_000

  let queue: String
  let exchange: String
  let routingKey: String
  let time: Time

  /// The value of the `x-death` header, which is an array with one table.
  var encoded: [UInt8] {
    var table = WireWriter()
    table.field("count", "l") { $0.number(Int64(1)) }
    for (name, text) in [("reason", "expired"), ("queue", queue), ("exchange", exchange)] {
      table.field(name, "S") { $0.longString(text.utf8) }
    }
    table.field("time", "T") { $0.number(Self.wallClockAtStart + time.nanoseconds / 1_000_000_000) }
    table.field("routing-keys", "A") { writer in
      var keys = WireWriter()
      keys.number(UInt8(ascii: "S"))
      keys.longString(routingKey.utf8)
      writer.longString(keys.bytes)
    }
    var entry = WireWriter()
    entry.number(UInt8(ascii: "F"))
    entry.longString(table.bytes)
    var array = WireWriter()
    array.longString(entry.bytes)
    return array.bytes
  }
}

/// A consumer of a queue, as the broker sees it.
final class BrokerConsumer {
  let tag: String
  let channel: BrokerChannel
  let queue: BrokerQueue
  let requiresAcks: Bool
  /// The prefetch count of `basic.qos`, in which 0 means no limit.
  let prefetch: Int
  /// The value of `x-priority`; a consumer gets messages only while all with a higher priority have no room.
  let priority: Int
  let startTime: Time
  var unackedCount = 0
  /// The number of messages that a stream has delivered to this consumer.
  var streamOffset = 0

  init(
    tag: String, channel: BrokerChannel, queue: BrokerQueue, requiresAcks: Bool, prefetch: Int, priority: Int
  ) {
    self.tag = tag
    self.channel = channel
    self.queue = queue
    self.requiresAcks = requiresAcks
    self.prefetch = prefetch
    self.priority = priority
    startTime = queue.broker.world.now
  }

  var program: Program { channel.connection.program }
  /// Whether the client has lost the consumer's connection, which the broker still takes for open.
  var isCutOff: Bool { channel.connection.unreachableSince != nil && channel.connection.isOpenAtBroker }

  /// Whether the queue has removed a consumer that its channel still has.
  var isForgotten: Bool { !queue.consumers.contains { $0 === self } }

  /// Whether the prefetch count allows another delivery.
  var hasRoom: Bool { !requiresAcks || prefetch == 0 || unackedCount < prefetch }
}

/// A delivery that the client has not settled yet.
final class UnackedDelivery {
  let message: QueuedMessage
  let queue: BrokerQueue
  /// The consumer; nil after `basic.get`, for a stream, and for a message that a story's other client has taken.
  let consumer: BrokerConsumer?
  let tag: UInt64
  let deliveryTime: Time

  /// Creates a delivery that happens now.
  init(_ message: QueuedMessage, from queue: BrokerQueue, to consumer: BrokerConsumer?, tag: UInt64) {
    self.message = message
    self.queue = queue
    self.consumer = consumer
    self.tag = tag
    deliveryTime = queue.broker.world.now
  }

  /// The program whose consumer has the delivery.
  var program: Program? { consumer?.channel.connection.program }

  /// Whether the reader of a `read` event has the delivery.
  var isHeldBySlowReader = false
  /// Whether the holder has the readers' lock, and only looks at the task.
  var isHeldByReader: Bool {
    isHeldBySlowReader || program?.subcommand == "peek" || program?.subcommand == "failed"
  }

  /// Whether the broker has refused a copy of this task from the worker that has the delivery.
  var isUnpublishable: Bool {
    guard let publisher = message.task?.refusedPublisher else { return false }
    return publisher === program
  }
}

/// How a client settled a delivery, or why the broker removed a message; the raw values appear in the output.
enum Disposition: String {
  case acked = "acknowledged"
  /// The client sent `basic.nack` or `basic.reject` without requeue.
  case dropped
  case nackRequeue = "returned"
  case rejectRequeue = "rejected"
  /// The broker dead-lettered the message to another queue.
  case moved
  /// The message expired in a queue that does not dead-letter.
  case expired
  /// The queue was deleted or purged, or a restart dropped the transient message.
  case deleted
  /// The message exceeded the delivery limit, or a classic queue could not dead-letter it.
  case lostByBroker = "lost by the broker"

  var requeues: Bool { self == .nackRequeue || self == .rejectRequeue }
}
