internal import AMQP
internal import WorkQueue

/// Declares a queue with the properties of `workq declare`, and explains the broker's refusal.
struct QueueDeclarer {
  let request: WorkQueueRequest
  /// The names of the arguments that the user has given with `--arg`.
  let rawArgumentNames: [String]

  /// Sends the declarations that the request accepts, and returns the first one that the broker accepts, too.
  ///
  /// `connection` is replaced if the broker closes it to refuse a declaration.
  func declare(on connection: inout Connection) throws -> Queue {
    let version = connection.brokerVersion
    var mismatches: [PropertyMismatch] = []
    var lastError: AMQPError?
    for declaration in request.acceptedDeclarations(on: version) {
      do throws(AMQPError) {
        try connection.perform(.declare(declaration))
        return declaration
      } catch {
        lastError = error
        if let mismatch = error.mismatch {
          // The mismatch of the queue as it was requested explains the most, so it comes first.
          mismatches.insert(mismatch, at: declaration == request.queue ? 0 : mismatches.count)
          continue
        }
        // A reply that the broker cannot encode may be a mismatch, too.
        guard error.mayBeCausedByName || request.mayFallBack(from: declaration, after: error) else { break }
        if error.kind != .preconditionFailed {
          connection = try connection.openAnother()
        }
      }
    }
    guard let lastError else { preconditionFailure("a request accepts at least one declaration") }
    guard !lastError.isTransient else { throw lastError }
    guard lastError.mismatch != nil else {
      throw Failure(declareError: lastError, at: connection.address.location)
    }
    throw try failure(for: mismatches, on: connection)
  }

  /// Names one property in which the existing queue differs, and if possible none that workq adds to a queue by itself.
  private func failure(for mismatches: [PropertyMismatch], on connection: Connection) throws(AMQPError)
    -> Failure
  {
    let queue: Queue = request.queue
    let existingType: QueueType? = try connection.revealedType(ofQueue: queue.name)
    let difference: QueueDifference
    let version = connection.brokerVersion
    // A declaration without a type can fit a quorum work queue, by the virtual host's default type. It cannot fit a failed
    // queue, whose arguments come only with the type quorum.
    let needsType: Bool =
      request.newDeclaration(on: version).arguments.queueType != .quorum
      && (queue.arguments.queueType != nil || RelatedQueueNames.isFailedQueue(queue.name))
    if existingType == .quorum, needsType {
      difference = QueueDifference(property: "x-queue-type", currentValue: "'quorum'", declaration: queue)
    } else if existingType == .quorum, queue.arguments["x-max-priority"] != nil {
      // The broker never names this argument, because it compares only those that the queue's type supports.
      difference = QueueDifference(property: "x-max-priority", currentValue: "none", declaration: queue)
    } else {
      let unstatedNames: [String] = WorkQueueRequest.defaultArgumentNames.filter {
        queue.arguments[$0] == nil
      }
      let mismatch: PropertyMismatch =
        mismatches.first { !unstatedNames.contains($0.property) } ?? mismatches[0]
      if !rawArgumentNames.isEmpty, unstatedNames.contains(mismatch.property),
        try checkIsDefaultQueue(on: connection)
      {
        return Failure(
          rawArguments: rawArgumentNames, forDefaultQueue: queue, at: connection.address.location)
      }
      difference = try QueueDifference.find(mismatch, declaration: queue, on: connection)
    }
    return Failure(difference, of: queue, existingType: existingType, at: connection.address.location)
  }

  private func checkIsDefaultQueue(on connection: Connection) throws(AMQPError) -> Bool {
    let existing: Queue = try QueueLifetimeProbe.learnDeclaration(of: request.queue.name, on: connection)
      .queue
    return existing.arguments["x-delivery-limit"]?.integer == Int128(WorkQueueRequest.defaultDeliveryLimit)
  }
}

extension Connection {
  /// Returns the type of a queue, or nil if the broker does not reveal it to this user, or under this name.
  func revealedType(ofQueue name: String) throws(AMQPError) -> QueueType? {
    // Another broker might accept the probe's consumer, and so delete an auto-delete queue.
    guard brokerVersion != nil else { return nil }
    do throws(AMQPError) {
      return try probe(aboutQueue: name) { (connection) throws(AMQPError) in
        try connection.detectType(ofQueue: name)
      }
    } catch  where error.kind == .accessRefused || survivedUnencodableReply(error) {
      // A user who may declare a queue does not always have the read permission that `basic.consume` needs.
      return nil
    }
  }
}
