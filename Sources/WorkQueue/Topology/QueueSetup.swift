package import AMQP

/// Finds the queue to which messages are published, and declares it if it is missing.
///
/// A setup does no I/O. Its owner sends the request of `nextStep` and records the response, until the step is final.
///
/// 1. An existing queue is used as it is, except for a delay queue that would not dead-letter its tasks in time.
///    `WorkQueueRequest` decides what a missing work queue becomes.
/// 2. A missing delay queue or failed queue is created as a quorum queue, whatever the type of the work queue is. It is
///    classic only if the broker refuses the type or an argument. A timeout or a lost majority is temporary, so the
///    next attempt declares the quorum queue again.
package final class QueueSetup {
  /// The queue to set up.
  ///
  /// The enum is indirect to keep messages small, because each message has a field for a target and most need none.
  package indirect enum Target: Hashable {
    /// A work queue that is created if it is missing, without a `type` as the default queue.
    ///
    /// With `isKnownMissing`, the passive declare is skipped, because the broker would log its failure as an error.
    case queue(String, type: QueueType? = nil, isKnownMissing: Bool = false)
    /// A work queue that is created only if one of the other queues exists.
    case queueBeside([String], name: String, type: QueueType?)
    /// A queue that must exist, and is not created.
    case existing(String)
    case delayQueue(DelayQueue)
    case failedQueue(String)
    /// The dead-letter queue of a queue that is not a quorum queue; without a `type`, it gets the virtual host's default.
    case plainQueue(String, type: QueueType?)
    /// The queue to which a retry or delay name from the user belongs; this target creates nothing.
    ///
    /// That is the name's work queue if the named queue is missing or workq's own. Any other queue belongs to itself.
    case owner(of: DelayQueue)
    /// The work queue of another program's retry or delay name, which is created only if tasks may be dead-lettered to it.
    ///
    /// Otherwise the target resolves to the named queue.
    case deadLetterTarget(of: DelayQueue, type: QueueType?)
    /// Another target; if the user lacks a permission for its setup, the queue `fallback` is assumed to exist.
    ///
    /// `fallback` is also used if that queue exists with other properties, unless it is known to have no delay.
    case ifPermitted(Target, fallback: String)
  }

  /// What the owner of a setup must do next.
  ///
  /// A step is an `Error`, so that the procedure can throw it to stop at the first request that has no response yet.
  enum Step: Equatable, Error {
    case send(QueueRequest)
    case ready(ResolvedQueue)
    case failed(AMQPError)
  }

  /// A queue that has been found or created.
  package struct ResolvedQueue: Equatable {
    /// The name of the queue to which messages are published.
    let name: String
    /// What the user should learn about the setup.
    package var event: QueueSetupEvent?
    /// The time after which the queue must be set up again, or nil if it never must.
    var timeToLive: Duration?
    /// Whether the queue holds tasks and was missing a moment ago, so that it needs a `NewQueueGuard`.
    package var isNew: Bool = false
  }

  let target: Target
  private let serverVersion: String
  /// The error of each response so far, which is nil for a request that has succeeded.
  private var responseErrors: [AMQPError?] = []

  init(_ target: Target, serverVersion: String) {
    self.target = target
    self.serverVersion = serverVersion
  }

  /// Records the response to the request of `nextStep`; `error` is nil if the request has succeeded.
  func recordResponse(error: AMQPError?) { responseErrors.append(error) }

  /// The step that follows from the responses so far.
  var nextStep: Step { step(after: responseErrors) }

  /// The queue that the request of `nextStep` creates if it succeeds; nil for any other request.
  var pendingCreation: ResolvedQueue? {
    guard case .ready(let queue) = step(after: responseErrors + [nil]), queue.isNew else { return nil }
    return queue
  }

  private func step(after responseErrors: [AMQPError?]) -> Step {
    var procedure = SetupProcedure(
      target: target, serverVersion: serverVersion, unusedResponseErrors: responseErrors[...])
    do throws(Step) {
      return .ready(try procedure.run())
    } catch {
      return error
    }
  }

  /// Returns the declaration of a failed queue, which neither a policy's length limit nor inspecting it can empty.
  ///
  /// From RabbitMQ 4.0 on, a quorum queue drops a task after 20 deliveries by default, and each `peek` is a delivery.
  /// The value -1 turns that limit off. Earlier versions have no default limit, and RabbitMQ 3.10 takes -1 for a limit
  /// that the first requeue exceeds.
  package static func failedQueueDeclaration(_ name: String, version: BrokerVersion?) -> Queue {
    var queue = Queue(name: name, type: .quorum)
    if version?.hasDefaultDeliveryLimit == true { queue.arguments["x-delivery-limit"] = .int64(-1) }
    return queue.refusingWhenFull
  }
}

/// The requests of a `QueueSetup`, written as straight-line code although their responses arrive asynchronously.
///
/// The procedure runs from its beginning each time. Each request consumes the next recorded response, and the first
/// request without a response throws `Step.send`.
private struct SetupProcedure {
  typealias Step = QueueSetup.Step
  typealias ResolvedQueue = QueueSetup.ResolvedQueue

  var target: QueueSetup.Target
  let serverVersion: String
  var unusedResponseErrors: ArraySlice<AMQPError?>

  private var version: BrokerVersion? { BrokerVersion(serverVersion: serverVersion) }

  /// Whether the broker is RabbitMQ, which is assumed as long as it has not named its product.
  private var isRabbitMQ: Bool { serverVersion.isEmpty || serverVersion.hasPrefix("RabbitMQ") }

  mutating func run() throws(Step) -> ResolvedQueue {
    switch target {
    case .ifPermitted(let innerTarget, let fallback):
      target = innerTarget
      do throws(Step) {
        return try run()
      } catch .failed(let error) where error.kind == .accessRefused || error.mismatch != nil {
        return ResolvedQueue(name: fallback)
      }
    case .queue(let name, let type, let isKnownMissing):
      return try setUpWorkQueue(name, type: type, isKnownMissing: isKnownMissing)
    case .queueBeside(let otherNames, let name, let type):
      if try checkExistence(of: name) { return ResolvedQueue(name: name) }
      for otherName in otherNames where try checkExistence(of: otherName) {
        return try setUpWorkQueue(name, type: type, isKnownMissing: true)
      }
      throw .failed(Self.missingQueueError(name))
    case .plainQueue(let name, let type):
      if try checkExistence(of: name) { return ResolvedQueue(name: name) }
      let declaration = Queue(name: name, type: type)
      return try resolve(declaration, after: perform(.declare(declaration)))
    case .existing(let name):
      guard try checkExistence(of: name) else { throw .failed(Self.missingQueueError(name)) }
      return ResolvedQueue(name: name, timeToLive: KnownQueues.shortTimeToLive)
    case .owner(let queue):
      return ResolvedQueue(name: try checkIsForeign(queue) ? queue.name : queue.workQueue)
    case .deadLetterTarget(let queue, let type):
      guard try checkMayDeadLetterToWorkQueue(queue) else { return ResolvedQueue(name: queue.name) }
      return try setUpWorkQueue(queue.workQueue, type: type, isKnownMissing: false)
    case .failedQueue(let name):
      if try checkExistence(of: name) { return ResolvedQueue(name: name) }
      let declaration = QueueSetup.failedQueueDeclaration(name, version: version)
      let event = try declareQuorumOrClassic(declaration, isNew: true)
      return ResolvedQueue(name: name, event: event, isNew: true)
    case .delayQueue(let queue):
      let exists = try checkExistence(of: queue.name)
      let event = try declareQuorumOrClassic(queue.declaration(on: version), isNew: !exists)
      return ResolvedQueue(name: queue.name, event: event, isNew: !exists)
    }
  }

  private static func missingQueueError(_ name: String) -> AMQPError {
    AMQPError(.notFound, operation: "inspect queue '\(name)'", detail: "queue '\(name)' does not exist")
  }

  /// Returns the error of the recorded response to a request, or stops the procedure so that the request is sent.
  private mutating func perform(_ request: QueueRequest) throws(Step) -> AMQPError? {
    guard !unusedResponseErrors.isEmpty else { throw .send(request) }
    return unusedResponseErrors.removeFirst()
  }

  /// Performs a passive declare, and returns whether the queue exists.
  private mutating func checkExistence(of name: String) throws(Step) -> Bool {
    guard let error = try perform(.declarePassive(name)) else { return true }
    guard error.kind == .notFound else { throw .failed(error) }
    return false
  }

  /// Returns whether a queue may exist although the broker accepts none of workq's declarations of it.
  ///
  /// A refusal cannot show that the queue delays, because it names only the first difference, and may be cut off.
  private mutating func checkIsForeign(_ queue: DelayQueue) throws(Step) -> Bool {
    if let error = try perform(.declarePassive(queue.name)) {
      guard [.notFound, .accessRefused, .locked].contains(error.kind) else { throw .failed(error) }
      return error.kind != .notFound
    }
    for declaration in queue.knownDeclarations(on: version) {
      guard let error = try perform(.declare(declaration)) else { return false }
      guard error.kind.isQueueMisconfiguration else { throw .failed(error) }
      if error.kind == .accessRefused { break }
    }
    return true
  }

  /// Returns false if refused declares show that a queue has neither the TTL nor the dead-letter target of its name.
  ///
  /// The target alone proves nothing, because a declare shows neither a policy nor a chain of retry queues. The broker
  /// compares the expiry and the TTL first, so the next declare adopts the value that a refusal names.
  private mutating func checkMayDeadLetterToWorkQueue(_ queue: DelayQueue) throws(Step) -> Bool {
    var probe = queue.declaration.asClassic
    var timeArguments: Set<String> = ["x-expires", "x-message-ttl"]
    while let mismatch = try perform(.declare(probe))?.mismatch {
      if ["x-dead-letter-exchange", "x-dead-letter-routing-key"].contains(mismatch.property) {
        return probe.arguments["x-message-ttl"] == .int64(queue.delayMilliseconds)
      }
      guard timeArguments.remove(mismatch.property) != nil else { break }
      let milliseconds = mismatch.currentValue.flatMap { Int64($0.filter(\.isNumber)) }
      probe.arguments[mismatch.property] = milliseconds.map { .int64($0) }
    }
    return true
  }

  private mutating func setUpWorkQueue(
    _ name: String, type: QueueType?, isKnownMissing: Bool
  ) throws(Step) -> ResolvedQueue {
    // The passive declare comes first, so that using an existing queue needs no permission to configure it.
    if !isKnownMissing, try checkExistence(of: name) { return ResolvedQueue(name: name) }
    let request = WorkQueueRequest(Queue(name: name), preferredType: type)
    let declaration: Queue = request.newDeclaration(on: version)
    let error: AMQPError? = try perform(.declare(declaration))
    if let error, request.mayFallBack(from: declaration, after: error) {
      return try resolve(request.queue, after: perform(.declare(request.queue)))
    }
    return try resolve(declaration, after: error)
  }

  /// Returns the queue that was missing, given the error of the declare that should have created it.
  private func resolve(_ declaration: Queue, after error: AMQPError?) throws(Step) -> ResolvedQueue {
    let name: String = declaration.name
    guard let error else {
      return ResolvedQueue(
        name: name, event: .created(queue: name, type: declaration.arguments.queueType), isNew: true)
    }
    // Another client may have declared the queue in the meantime, with other properties.
    guard error.kind == .preconditionFailed else { throw .failed(error) }
    return ResolvedQueue(name: name, isNew: true)
  }

  /// Declares a quorum queue, or else its classic variant, which also checks the properties of an existing queue.
  ///
  /// - Returns: What the user should learn about the queue, if anything.
  private mutating func declareQuorumOrClassic(_ quorum: Queue, isNew: Bool) throws(Step) -> QueueSetupEvent?
  {
    guard let quorumError = try perform(.declare(quorum)) else {
      guard case .delayQueue = target, !isRabbitMQ else { return nil }
      return .mayIgnoreQuorumArguments(queue: quorum.name, serverVersion: serverVersion)
    }
    if isUsable(despite: quorumError, isNew: isNew) { return nil }
    // The queue may be older than this version of workq, or of RabbitMQ.
    if case .delayQueue(let queue) = target, version?.hasDefaultDeliveryLimit == true,
      let other = queue.declaration(insteadOf: quorum, after: quorumError)
    {
      if let error = try perform(.declare(other)) { throw .failed(error) }
      return nil
    }
    guard [.preconditionFailed, .unsupported].contains(quorumError.kind) else { throw .failed(quorumError) }

    if let classicError = try perform(.declare(quorum.asClassic)) {
      guard isUsable(despite: classicError, isNew: isNew) else {
        throw .failed(explainingPlainQueue(classicError))
      }
      return nil
    }
    // A mismatch means that a classic queue existed already, and not that the broker refuses quorum queues.
    guard isNew, quorumError.mismatch == nil else { return nil }
    return .fellBackToClassic(queue: quorum.name, reason: quorumError.detail)
  }

  /// Returns whether a queue can be used although the broker has refused its declaration.
  ///
  /// Even a new queue can cause a mismatch, because another client may have declared it in the meantime.
  private func isUsable(despite error: AMQPError, isNew: Bool) -> Bool {
    if error.kind == .accessRefused { return !isNew }
    guard let mismatch = error.mismatch else { return false }
    // A delay queue may differ only in its expiry, as the queues of `DelayQueue.knownDeclarations(on:)` do.
    if case .delayQueue = target {
      return mismatch.property == "x-expires" && mismatch.currentValue != "none"
    }
    return true
  }

  /// Rewords the refusal of a delay queue that exists without arguments, as a plain queue of that name does.
  private func explainingPlainQueue(_ error: AMQPError) -> AMQPError {
    guard let mismatch = error.mismatch, mismatch.currentValue == "none",
      ["x-expires", "x-message-ttl", "x-dead-letter-exchange"].contains(mismatch.property),
      case .delayQueue(let queue) = target
    else { return error }
    let detail = "'\(queue.name)' has no \(mismatch.property), so its tasks may never become due"
    return AMQPError(error.kind, operation: error.operation, detail: detail, reason: .plainDelayQueue)
  }
}

extension Connection {
  /// Finds or declares a queue as workers and publishers do, and waits until it is ready.
  ///
  /// - Parameters:
  ///   - target: The queue.
  ///   - connection: The connection, which is replaced if the broker closes it to refuse a type of queue.
  ///   - newQueues: Receives the queue if it is new, so that the caller can flush many queues at once. Without a guard,
  ///     a new queue is on disk when this method returns.
  /// - Returns: The queue to publish to.
  /// - Throws: The error with which the broker has refused a request, or the error that has ended the connection.
  @discardableResult
  package static func setUp(
    _ target: QueueSetup.Target, on connection: inout Connection, guardedBy newQueues: NewQueueGuard? = nil
  ) throws(AMQPError) -> QueueSetup.ResolvedQueue {
    let setup = QueueSetup(target, serverVersion: connection.serverVersion)
    while true {
      switch setup.nextStep {
      case .ready(let queue):
        guard queue.isNew else { return queue }
        let queueGuard = newQueues ?? NewQueueGuard()
        queueGuard.add(queue.name, createdOn: connection)
        if newQueues == nil { queueGuard.waitUntilFlushed() }
        return queue
      case .failed(let error):
        throw error
      case .send(let request):
        do throws(AMQPError) {
          try connection.perform(request)
          setup.recordResponse(error: nil)
        } catch {
          guard !error.isTransient else { throw error }
          if error.kind == .unsupported {
            connection = try connection.openAnother()
          }
          setup.recordResponse(error: error)
        }
      }
    }
  }
}
