package import AMQP

/// Finds out whether an existing queue is temporary, which no response of AMQP says.
///
/// The probe declares the queue without properties, and the broker's refusal names the first property that differs.
/// RabbitMQ 3.10 to 4.3 compare the properties of temporary queues before all others, except that the dead-letter
/// arguments of a quorum queue come before `x-expires` (`rabbit_amqqueue:assert_equivalence`; `QueueListingTests`).
///
/// The probe needs the permission to configure the queue, and misses an expiry that a policy sets.
package enum QueueLifetimeProbe {
  private static let propertiesOfTemporaryQueues: [String] = ["durable", "auto_delete", "x-expires"]
  /// An argument that only streams have.
  ///
  /// The broker ignores it when it compares another kind of queue, and refuses to create a queue with the probe's value.
  /// So the probe cannot bring back a queue that was just deleted.
  private static let invalidArgument: String = "x-max-age"

  static func request(for queue: String) -> QueueRequest {
    .declare(Queue(name: queue, arguments: [invalidArgument: .text("none")]))
  }

  /// Returns whether the response shows that the queue is temporary or gone; a missing permission shows neither.
  static func showsTemporaryQueue(_ response: QueueResponse) -> Bool {
    guard case .failure(let error) = response else { return false }
    if let mismatch = error.mismatch { return propertiesOfTemporaryQueues.contains(mismatch.property) }
    return error.reason == .invalidProperty(invalidArgument)
  }

  /// Returns whether a durable queue is deleted when its last consumer ends; false if the user may not find that out.
  package static func isAutoDelete(_ queue: String, on connection: Connection) throws(AMQPError) -> Bool {
    do throws(AMQPError) {
      try connection.perform(request(for: queue))
      return false
    } catch  where [.preconditionFailed, .accessRefused].contains(error.kind) {
      return error.mismatch?.property == "auto_delete"
    }
  }
}

extension Queue {
  /// Whether the broker deletes the queue by itself: when it is unused, after its last consumer, or at a restart.
  package var isTemporary: Bool { !isDurable || isAutoDelete || arguments["x-expires"] != nil }
}
