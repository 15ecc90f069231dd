/// A message that the broker has delivered (`basic.deliver`, `basic.get-ok`) or returned as unroutable
/// (`basic.return`).
///
/// This is a class because a delivery is large and is passed on many times.
package final class Delivery: Equatable, Sendable {
  /// A delivery tag, together with the session in which it is valid.
  ///
  /// In a later session, the broker does not know the number, or uses it for another delivery.
  package struct Tag: Hashable, Sendable {
    package let session: Int
    package let number: UInt64

    package init(session: Int, number: UInt64) {
      self.session = session
      self.number = number
    }
  }

  package let tag: Tag
  /// Whether the message was delivered before, to any consumer, which may or may not have processed it.
  package let isRedelivered: Bool
  package let exchange: String
  package let routingKey: String
  package let message: Message

  package init(tag: Tag, isRedelivered: Bool, exchange: String, routingKey: String, message: Message) {
    self.tag = tag
    self.isRedelivered = isRedelivered
    self.exchange = exchange
    self.routingKey = routingKey
    self.message = message
  }

  package static func == (left: Delivery, right: Delivery) -> Bool { left.tag == right.tag }
}

extension Delivery {
  /// The method with which a delivery is settled.
  package enum Disposition: Sendable {
    /// The task is acked (`basic.ack`).
    case ack
    /// The task is requeued without reporting a failure to the broker (`basic.nack`).
    ///
    /// From RabbitMQ 4.3 on, this does not count towards the queue's delivery limit.
    case nackRequeue
    /// The task is requeued after a failure (`basic.reject`).
    case rejectRequeue
    /// The task is dropped, or dead-lettered if the queue has a dead-letter exchange (`basic.reject`).
    case reject
  }

  /// An ack, a nack or a reject.
  package struct Settlement: Sendable {
    package let tag: Tag
    package let disposition: Disposition
    /// Whether an ack or a nack also covers all earlier unacked deliveries.
    package let multiple: Bool

    package init(_ tag: Tag, as disposition: Disposition, multiple: Bool = false) {
      self.tag = tag
      self.disposition = disposition
      self.multiple = multiple
    }
  }
}
