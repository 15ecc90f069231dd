package import AMQP

/// What a user has said about a work queue, from which `newDeclaration(on:)` decides what a missing queue becomes.
///
/// The *default queue* is a quorum queue with two safeguards. It keeps confirmed tasks through a power cut, through any
/// number of requeues, and under a policy that limits its length (`PowerCutTests`, `NewWorkQueueTests`). A stated type
/// gets no safeguards, because another client must declare a queue with equal arguments.
package struct WorkQueueRequest {
  /// The arguments that the default queue has, unless the request replaces them or leaves them out.
  package static let defaultArgumentNames: [String] = ["x-queue-type", "x-delivery-limit", "x-overflow"]
  /// A delivery limit that no task reaches.
  ///
  /// The value -1 would not do. RabbitMQ 3 takes it for a limit that the first requeue exceeds, and 4.0 to 4.2 then
  /// put requeued tasks at the tail.
  package static let defaultDeliveryLimit: Int64 = 1_000_000_000

  /// The name, and the properties that the user has given.
  package let queue: Queue
  /// The type that takes the place of the default queue (WORKQ_QUEUE_TYPE).
  private let preferredType: QueueType?
  /// Whether the user has given arguments by their names (`--arg`), which a quorum queue may ignore or refuse.
  private let hasRawArguments: Bool
  /// Whether the user has given `--max-length` or `--max-bytes`, and not only such an argument by its name.
  private let hasLengthOption: Bool

  package init(
    _ queue: Queue, preferredType: QueueType?, hasRawArguments: Bool = false, hasLengthOption: Bool = false
  ) {
    self.queue = queue
    self.preferredType = preferredType
    self.hasRawArguments = hasRawArguments
    self.hasLengthOption = hasLengthOption
  }

  /// This request with `reject-publish`, if its length limit would otherwise drop tasks for good, whatever its type is.
  private var refusingRequest: WorkQueueRequest? {
    guard hasLengthOption, queue.dropsTasksByDefault else { return nil }
    var refusingQueue: Queue = queue
    refusingQueue.arguments["x-overflow"] = .text("reject-publish")
    return WorkQueueRequest(refusingQueue, preferredType: preferredType, hasRawArguments: hasRawArguments)
  }

  /// Whether a property rules out the default queue.
  ///
  /// A quorum queue refuses most of these properties, and expires even while its workers are only paused.
  package var excludesDefaultQueue: Bool {
    queue.isTemporary || queue.arguments["x-max-priority"] != nil || hasRawArguments
  }

  /// Returns whether `newDeclaration(on:)` chooses the default queue, or a failed queue of the same type.
  package func choosesDefaultQueue(on version: BrokerVersion?) -> Bool {
    queue.arguments.queueType == nil && !excludesDefaultQueue && preferredType == nil
      && version?.classicQueuesSkipFsync == true
  }

  /// Returns the declaration with which every command creates the queue; `version` is nil for a broker that is not RabbitMQ.
  package func newDeclaration(on version: BrokerVersion?) -> Queue {
    if queue.arguments.queueType == nil, let refusingRequest {
      return refusingRequest.newDeclaration(on: version)
    }
    let declaration: Queue = workQueueDeclaration(on: version)
    guard declaration.arguments.queueType == .quorum, RelatedQueueNames.isFailedQueue(queue.name) else {
      return declaration
    }
    // A failed queue gets the arguments that a worker would give it, unless the request sets them.
    let usualArguments: FieldTable = QueueSetup.failedQueueDeclaration(queue.name, version: version).arguments
    var failedQueue: Queue = queue
    failedQueue.arguments.queueType = .quorum
    failedQueue.arguments["x-delivery-limit"] =
      queue.arguments["x-delivery-limit"] ?? usualArguments["x-delivery-limit"]
    return failedQueue.refusingWhenFull
  }

  private func workQueueDeclaration(on version: BrokerVersion?) -> Queue {
    if choosesDefaultQueue(on: version) { return defaultQueue }
    guard queue.arguments.queueType == nil, !excludesDefaultQueue, let preferredType else { return queue }
    return Queue(name: queue.name, type: preferredType, arguments: queue.arguments)
  }

  /// The default queue with the requested properties.
  var defaultQueue: Queue {
    var arguments: FieldTable = queue.arguments
    arguments.queueType = .quorum
    // An overfull queue refuses the copies that count a poison message's starts. The broker's own delivery limit then
    // removes that message even if no worker can tell its crashes from readings.
    let needsDeliveryLimit: Bool = queue.hasLengthLimit && arguments["x-dead-letter-exchange"] != nil
    if arguments["x-delivery-limit"] == nil, !needsDeliveryLimit {
      arguments["x-delivery-limit"] = .int64(Self.defaultDeliveryLimit)
    }
    return Queue(name: queue.name, arguments: arguments).refusingWhenFull
  }

  /// Returns the declarations of which an existing queue must match one, beginning with `newDeclaration(on:)`.
  ///
  /// The others are the queue as it was requested, the default queue unless the request asks for another queue, and a
  /// worker's failed queue of any name if that differs from the request only in its `x-overflow`. With a length limit,
  /// a queue may refuse tasks, or may drop them as those of workq 3.1 do.
  package func acceptedDeclarations(on version: BrokerVersion?) -> [Queue] {
    let type: QueueType? = queue.arguments.queueType
    // The refusing queues come first, because the broker creates the first declaration that it supports.
    var candidates: [Queue] = type == nil ? refusingRequest?.acceptedDeclarations(on: version) ?? [] : []
    candidates += [workQueueDeclaration(on: version), queue]
    if !excludesDefaultQueue, type == .quorum || (type == nil && version?.classicQueuesSkipFsync == true) {
      candidates.append(defaultQueue)
      if let refusingRequest { candidates.append(refusingRequest.defaultQueue) }
    }
    if type == nil, hasLengthOption, queue.arguments["x-overflow"]?.text == "drop-head" {
      // A queue without the argument drops its head, too.
      var plainQueue: Queue = queue
      plainQueue.arguments["x-overflow"] = nil
      let plainRequest = WorkQueueRequest(
        plainQueue, preferredType: preferredType, hasRawArguments: hasRawArguments)
      candidates += plainRequest.acceptedDeclarations(on: version)
    }
    let refusingQueue: Queue = workQueueDeclaration(on: version).refusingWhenFull
    let failedQueue: Queue = QueueSetup.failedQueueDeclaration(queue.name, version: version)
    if refusingQueue.sortedArguments == failedQueue.sortedArguments { candidates.append(refusingQueue) }
    var declarations: [Queue] = [newDeclaration(on: version)]
    for candidate in candidates where !declarations.contains(candidate) { declarations.append(candidate) }
    return declarations
  }

  /// Returns whether the broker has refused a type that workq has chosen, so that `queue` is declared instead.
  ///
  /// A timeout or a lost majority is temporary, and a mismatch means that the queue exists.
  package func mayFallBack(from declaration: Queue, after error: AMQPError) -> Bool {
    guard preferredType == nil, declaration != queue else { return false }
    return error.mismatch == nil && [.preconditionFailed, .unsupported].contains(error.kind)
  }
}

extension Queue {
  /// The arguments that limit the length of a queue.
  package static let lengthLimits: [String] = ["x-max-length", "x-max-length-bytes"]

  /// This declaration with `reject-publish`, so that a length limit from a policy drops no task.
  ///
  /// For the queue's own length limit, `WorkQueueRequest.newDeclaration(on:)` decides.
  var refusingWhenFull: Queue {
    guard arguments["x-overflow"] == nil, !hasLengthLimit else { return self }
    var queue: Queue = self
    queue.arguments["x-overflow"] = .text("reject-publish")
    return queue
  }

  /// Whether the broker drops the oldest task of the full queue for good, although no argument asks for that.
  package var dropsTasksByDefault: Bool {
    hasLengthLimit && arguments["x-overflow"] == nil && arguments["x-dead-letter-exchange"] == nil
      && arguments.queueType != .stream
  }

  fileprivate var sortedArguments: [FieldTable.Entry] { arguments.entries.sorted { $0.name < $1.name } }

  package var hasLengthLimit: Bool { Self.lengthLimits.contains { arguments[$0] != nil } }
  package var refusesWhenFull: Bool { arguments["x-overflow"]?.text == "reject-publish" }
}
