internal import AMQP
internal import SystemSupport

/// Finds each `LegacyRegistryQueue` of a virtual host, and turns what it records into records for the `QueueRegistry`.
///
/// The reader first publishes the discovery routing key. For each queue that replies, the reader then publishes all
/// routing keys that the queue may have, and the further replies show which of these keys are bound.
final class LegacyRegistryReader {
  /// How long to wait for replies after the last query.
  private static let idleTimeout: Duration = .milliseconds(300)

  private let connection: Connection
  private let replyQueue: String
  private(set) var records: [RegistryRecord] = []
  /// The time at which `records` is taken to be complete.
  private(set) var deadline: Instant = .never

  /// Begins to declare and bind a reply queue with a name that the workers of `workQueue` may use.
  init(on connection: Connection, workQueue: String) throws(AMQPError) {
    self.connection = connection
    let queue = Queue.makeExclusive(forWorkQueue: workQueue)
    replyQueue = queue.name
    try connection.send(.declare(queue))
    try connection.send(
      .bind(
        replyQueue, exchange: LegacyRegistryQueue.exchange, routingKey: LegacyRegistryQueue.replyRoutingKey))
  }

  func handle(_ event: Event) throws(AMQPError) {
    switch event {
    case .queueResponse(.bind, .success):
      try connection.consume(queue: replyQueue, consumerTag: "", prefetch: nil, manualAck: false)
      try publishQueries(routingKeys: [LegacyRegistryQueue.discoveryRoutingKey])
    case .queueResponse(_, .failure):
      // Workers without the permissions for the reply queue cannot have created a legacy registry queue either.
      deadline = .past
    case .delivered(let reply):
      guard let death = DeathRecord.all(in: reply.message.properties.headers).first,
        let legacyQueue = LegacyRegistryQueue(name: death.queue)
      else { return }
      if let name = legacyQueue.queuesByRoutingKey[death.routingKey] {
        records.append(.relatedQueue(name, workQueue: legacyQueue.workQueue))
      } else {
        try publishQueries(routingKeys: legacyQueue.queuesByRoutingKey.keys)
      }
    default: break
    }
  }

  private func publishQueries(routingKeys: some Sequence<String>) throws(AMQPError) {
    let message = Message(body: [], properties: Message.Properties(deliveryMode: .transient))
    for routingKey in routingKeys {
      _ = try connection.publish(message, exchange: LegacyRegistryQueue.exchange, routingKey: routingKey)
    }
    deadline = .after(Self.idleTimeout)
  }
}
