/// A message in a queue of the model; each queue has its own copy.
final class QueuedMessage {
  let body: [UInt8]
  let properties: Properties
  let (exchange, routingKey): (String, String)
  /// The task that it stands for; nil for other messages.
  let task: TaskRecord?
  /// Its place in the queue, and the queue's own number for it, from 0 in each queue.
  var (place, number) = (0, 0)
  /// What `x-delivery-count` and `x-acquired-count` say.
  var (deliveryCount, acquiredCount) = (0, 0)
  var isRedelivered = false
  var expiryTime = Time.never
  /// When it came to its queue, or returned there, and who had it before.
  var readyTime = Time.zero
  weak var lastHolder: Program?
  /// How it was dead-lettered.
  var death: DeadLetterRecord?

  init(
    _ body: [UInt8], _ properties: Properties, exchange: String = "", routingKey: String, _ task: TaskRecord?
  ) {
    (self.body, self.properties, self.exchange, self.routingKey, self.task) = (
      body, properties, exchange, routingKey, task
    )
  }

  var copy: QueuedMessage {
    QueuedMessage(body, properties, exchange: exchange, routingKey: routingKey, task)
  }
}

/// Where a message has expired first.
struct DeadLetterRecord {
  let queue: String
  let exchange: String
  let routingKey: String
  private let time: Time
  /// What the wall clocks of programs show at the beginning, in seconds since 1970.
  private static let start: Int64 = 1_790_001_000

  init(queue: String, exchange: String, routingKey: String, _ time: Time) {
    (self.queue, self.exchange, self.routingKey, self.time) = (queue, exchange, routingKey, time)
  }

  /// The value of `x-death`: an array with one table.
  var list: [UInt8] {
    var table = WireWriter()
    table.field("count", "l") { $0.number(Int64(1)) }
    for (name, text) in [("reason", "expired"), ("queue", queue), ("exchange", exchange)] {
      table.field(name, "S") { $0.longString(text.utf8) }
    }
    table.field("time", "T") { $0.number(Self.start + time.nanoseconds / 1_000_000_000) }
    table.field("routing-keys", "A") { writer in
      var keys = WireWriter()
      keys.number(UInt8(ascii: "S"))
      keys.longString(routingKey.utf8)
      writer.longString(keys.bytes)
    }
    var (entry, list) = (WireWriter(), WireWriter())
    entry.number(UInt8(ascii: "F"))
    entry.longString(table.bytes)
    list.longString(entry.bytes)
    return list.bytes
  }
}

/// A consumer of a queue.
final class BrokerConsumer {
  let tag: String
  let channel: BrokerChannel
  let queue: BrokerQueue
  let requiresAcks: Bool
  /// Maximum unacknowledged messages; 0 means no limit.
  let prefetch: Int
  /// Others get messages only while those with a higher one have no room.
  let priority: Int
  var unacked = 0
  /// How many messages of a stream it has got.
  var streamOffset = 0

  init(
    _ tag: String, _ channel: BrokerChannel, _ queue: BrokerQueue, requiresAcks: Bool, prefetch: Int,
    priority: Int
  ) {
    (self.tag, self.channel, self.queue) = (tag, channel, queue)
    (self.requiresAcks, self.prefetch, self.priority) = (requiresAcks, prefetch, priority)
  }

  var hasRoom: Bool { !requiresAcks || prefetch == 0 || unacked < prefetch }
}

/// A message that a channel has, and that is not settled.
final class UnackedDelivery {
  let message: QueuedMessage
  let queue: BrokerQueue
  let consumer: BrokerConsumer?
  let since: Time
  let tag: UInt64

  init(_ message: QueuedMessage, _ queue: BrokerQueue, _ consumer: BrokerConsumer?, tag: UInt64, since: Time)
  {
    (self.message, self.queue, self.consumer, self.tag, self.since) = (message, queue, consumer, tag, since)
  }

  /// Whether the broker has refused a copy of this task from the worker that has the delivery.
  var isUnpublishable: Bool {
    guard let publisher = message.task?.refusedPublisher else { return false }
    return publisher === consumer?.channel.connection.program
  }
}

extension DefaultStringInterpolation {
  mutating func appendInterpolation(_ message: QueuedMessage) {
    appendInterpolation(message.task.map { "\($0.id)" } ?? "-")
  }
}

/// How a delivery has ended.
enum Disposition: String {
  case acked = "acknowledged"
  case dropped
  case nackRequeue = "returned"
  case rejectRequeue = "rejected"
  // Without the client.
  case moved, expired, deleted
  case lostByBroker = "lost by the broker"
}
