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
  var (returns, acquired) = (0, 0)
  var isRedelivered = false
  var due = Time.never
  /// When it came to its queue, or returned there, and who had it before.
  var arrival = Time.zero
  weak var holder: Program?
  /// How it was dead-lettered.
  var death: Death?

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
struct Death {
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
      table.field(name, "S") { $0.long(text.utf8) }
    }
    table.field("time", "T") { $0.number(Self.start + time.nanoseconds / 1_000_000_000) }
    table.field("routing-keys", "A") { writer in
      var keys = WireWriter()
      keys.number(UInt8(ascii: "S"))
      keys.long(routingKey.utf8)
      writer.long(keys.bytes)
    }
    var (entry, list) = (WireWriter(), WireWriter())
    entry.number(UInt8(ascii: "F"))
    entry.long(table.bytes)
    list.long(entry.bytes)
    return list.bytes
  }
}

/// A consumer of a queue.
final class Subscription {
  let tag: String
  let channel: BrokerChannel
  let queue: BrokerQueue
  let acknowledges: Bool
  /// Maximum unacknowledged messages; 0 means no limit.
  let prefetch: Int
  /// Others get messages only while those with a higher one have no room.
  let priority: Int
  var unacknowledged = 0
  /// How many messages of a stream it has got.
  var read = 0

  init(
    _ tag: String, _ channel: BrokerChannel, _ queue: BrokerQueue, acknowledges: Bool, prefetch: Int,
    priority: Int
  ) {
    (self.tag, self.channel, self.queue) = (tag, channel, queue)
    (self.acknowledges, self.prefetch, self.priority) = (acknowledges, prefetch, priority)
  }

  var hasRoom: Bool { !acknowledges || prefetch == 0 || unacknowledged < prefetch }
}

/// A message that a channel has, and that is not settled.
final class Unacknowledged {
  let message: QueuedMessage
  let queue: BrokerQueue
  let consumer: Subscription?
  let since: Time
  let tag: UInt64

  init(_ message: QueuedMessage, _ queue: BrokerQueue, _ consumer: Subscription?, tag: UInt64, since: Time) {
    (self.message, self.queue, self.consumer, self.tag, self.since) = (message, queue, consumer, tag, since)
  }

  /// Whether the broker has refused a copy of this task from the worker that has the delivery.
  var isUnpublishable: Bool {
    guard let publisher = message.task?.refusedPublisher else { return false }
    return publisher === consumer?.channel.link.program
  }
}

extension DefaultStringInterpolation {
  mutating func appendInterpolation(_ message: QueuedMessage) {
    appendInterpolation(message.task.map { "\($0.id)" } ?? "-")
  }
}

/// How a delivery has ended.
enum DeliveryEnd: String {
  case acknowledged, dropped, returned, rejected
  // Without the client.
  case moved, expired, deleted
  case lostByBroker = "lost by the broker"
}
