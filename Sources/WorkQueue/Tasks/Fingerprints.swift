internal import AMQP
internal import SystemSupport

// How a task is recognised when it comes back, as a redelivery or as a retry.

extension Delivery {
  /// Whether the task can be told apart from other tasks with the same body and properties.
  var isIdentifiable: Bool {
    let properties = message.properties
    let hasIDAndTimestamp = properties.messageID != nil && properties.timestamp != nil
    return hasIDAndTimestamp || properties.headers?[TaskHeaders.identity] != nil
  }

  /// Returns a hash of all that a command can see of a task, without the headers that change from one delivery to the next.
  ///
  /// `Hasher` is SipHash with a random key, so a publisher cannot construct two tasks with the same fingerprint.
  func fingerprint(in queue: String) -> Int {
    let message = replacement(in: queue, starts: 0)
    var hasher = Hasher()
    hasher.combine(queue)
    message.hashBody(into: &hasher)
    hasher.combine(message.properties.messageID)
    hasher.combine(message.properties.timestamp)
    // Headers that are too large to encode again are left out; the body, the id and the timestamp still identify the
    // task.
    hasher.combine((try? EncodedMessage(message, exchange: "", routingKey: ""))?.header)
    return hasher.finalize()
  }

  /// Returns a SHA-256 hash by which all workers recognise the task; nil if the task cannot be told from equal tasks.
  func claimDigest(in queue: String) -> String? {
    guard isIdentifiable else { return nil }
    var message = replacement(in: queue, starts: 0)
    // RabbitMQ sorts the headers when it adds one of its own.
    message.properties.headers?.entries.sort { $0.name < $1.name }
    guard let encoded = try? EncodedMessage(message, exchange: "", routingKey: queue) else { return nil }
    return (encoded.method + encoded.header + message.body.digestOrExit().utf8).digestOrExit()
  }
}

extension Message {
  /// A hash that identifies one copy of a task; the message id is not enough, because it is optional and may repeat.
  var copyHash: Int {
    var hasher = Hasher()
    hasher.combine(properties.messageID)
    hasher.combine(properties.headers?.count(forHeader: TaskHeaders.attempts) ?? 0)
    hashBody(into: &hasher)
    return hasher.finalize()
  }
}
