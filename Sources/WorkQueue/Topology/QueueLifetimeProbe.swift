package import AMQP

/// Finds out the properties by which a queue ends or drops tasks, which no response of AMQP has.
///
/// The probe declares the queue without properties, and the broker's refusal names the first property that differs.
/// RabbitMQ 3.10 to 4.3 compare the properties of temporary queues before all others, except that the dead-letter
/// arguments of a quorum queue come before `x-expires` (`rabbit_amqqueue:assert_equivalence`; `QueueListingTests`).
///
/// The probe needs the permission to configure the queue, and misses what a policy sets. The broker logs each refusal.
package enum QueueLifetimeProbe {
  private static let propertiesOfTemporaryQueues: [String] = ["durable", "auto_delete", "x-expires"]
  /// An argument that only streams have.
  ///
  /// The broker ignores it when it compares another kind of queue, and refuses to create a queue with the probe's value.
  /// So the probe cannot bring back a queue that was just deleted.
  private static let invalidArgument: String = "x-max-age"
  /// The limit for the declares of one probe, which is more than RabbitMQ has properties to compare.
  private static let maxDeclareCount: Int = 30

  static func request(for queue: String) -> QueueRequest { request(comparingWith: Queue(name: queue)) }

  /// Returns the declare that compares an existing queue with `queue`, and cannot create it.
  private static func request(comparingWith queue: Queue) -> QueueRequest {
    var probe: Queue = queue
    probe.arguments[invalidArgument] = .text("none")
    return .declare(probe)
  }

  /// Returns whether the response shows that the queue is temporary or gone; a missing permission shows neither.
  static func showsTemporaryQueue(_ response: QueueResponse) -> Bool {
    guard case .failure(let error) = response else { return false }
    if let mismatch = error.mismatch { return propertiesOfTemporaryQueues.contains(mismatch.property) }
    return error.reason == .invalidProperty(invalidArgument)
  }

  /// Returns whether a queue exists with exactly these properties, and never creates the queue.
  ///
  /// - Throws: `accessRefused` without the permission to configure the queue.
  package static func checkExists(_ queue: Queue, on connection: Connection) throws(AMQPError) -> Bool {
    do throws(AMQPError) {
      try connection.perform(request(comparingWith: queue))
      return true
    } catch  where error.kind == .preconditionFailed {
      return false
    }
  }

  /// Learns the declaration of a queue.
  ///
  /// - Returns: The properties that were learnt, and whether these are all. A missing permission hides all properties,
  ///   and a long name pushes the values of arguments out of the refusal.
  /// - Throws: An error that `mayBeCausedByName`, if the name hides the properties of a queue that is not a usual one.
  package static func learnDeclaration(
    of name: String, includingArguments: Bool = true, on connection: Connection
  ) throws(AMQPError) -> (queue: Queue, isComplete: Bool) {
    do throws(AMQPError) {
      return try connection.probe(aboutQueue: name) { (connection) throws(AMQPError) in
        try learnFromRefusals(about: name, includingArguments: includingArguments, on: connection)
      }
    } catch {
      guard connection.survivedUnencodableReply(error),
        let queue = try findUsualDeclaration(of: name, near: connection)
      else { throw error }
      return (queue, true)
    }
  }

  /// Returns the declaration of the default queue, of a plain quorum queue or of `QUEUE.converting`, if the queue matches it.
  ///
  /// A match needs no refusal, so it shows under any name.
  private static func findUsualDeclaration(of name: String, near connection: Connection) throws(AMQPError)
    -> Queue?
  {
    let defaultQueue: Queue = WorkQueueRequest(Queue(name: name), preferredType: nil).defaultQueue
    let plainQueue: Queue = Queue(name: name, type: .quorum)
    for queue in [defaultQueue, plainQueue, plainQueue.refusingWhenFull] {
      do throws(AMQPError) {
        let matches: Bool = try connection.probe(aboutQueue: name) { (connection) throws(AMQPError) in
          try checkExists(queue, on: connection)
        }
        if matches { return queue }
      } catch {
        guard connection.survivedUnencodableReply(error) else { throw error }
      }
    }
    return nil
  }

  /// Adopts the value that each refusal names, and declares the queue again.
  private static func learnFromRefusals(
    about name: String, includingArguments: Bool, on connection: Connection
  )
    throws(AMQPError) -> (queue: Queue, isComplete: Bool)
  {
    var queue = Queue(name: name)
    for _ in 1...maxDeclareCount {
      do throws(AMQPError) {
        try connection.perform(request(comparingWith: queue))
        return (queue, true)
      } catch  where [.preconditionFailed, .accessRefused].contains(error.kind) {
        guard let mismatch = error.mismatch else { break }
        switch mismatch.property {
        case "durable": queue.isDurable = false
        case "auto_delete": queue.isAutoDelete = true
        case let argument:
          guard includingArguments, let value = currentValue(in: mismatch), queue.arguments[argument] != value
          else { return (queue, false) }
          queue.arguments[argument] = value
        }
      }
    }
    return (queue, false)
  }

  /// Returns the value of an argument, whose type is inferred because not every refusal names it.
  private static func currentValue(in mismatch: PropertyMismatch) -> FieldValue? {
    guard let quoted = mismatch.currentValue, quoted.hasPrefix("'") else { return nil }
    let text = String(quoted.dropFirst().dropLast())
    // The name of an exchange or a queue may look like a number.
    if mismatch.property.hasPrefix("x-dead-letter-") { return .text(text) }
    return Int64(text).map(FieldValue.int64) ?? Bool(text).map(FieldValue.boolean) ?? .text(text)
  }
}

extension Queue {
  /// Whether the broker deletes the queue by itself: when it is unused, after its last consumer, or at a restart.
  package var isTemporary: Bool { !isDurable || isAutoDelete || arguments["x-expires"] != nil }
}
