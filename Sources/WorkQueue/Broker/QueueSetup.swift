package import AMQP

/// Finds the queue for messages, and declares it if it is missing: one question after the other.
///
/// The steps are written in a row. They run from the first one again with each answer, as far as the answers reach.
/// 1. Existing queues are used as they are, but for waiting queues that would not return their tasks in time.
/// 2. Missing waiting queues and failed queues are created as quorum queues where the broker has them, whatever the
///    work queue is. They are classic only if the broker refuses the type or an argument: a timeout or a lost majority
///    is temporary, and the next attempt must declare the quorum queue.
/// 3. If the user lacks a permission for a waiting queue's new name, and has it for 1.0's, the latter is used.
package final class QueueSetup {
  /// Indirect, because each message has one, and most need none.
  package indirect enum Target: Hashable {
    /// A durable queue of this name, created if it is missing; without a type, as the virtual host's default type.
    ///
    /// With `isMissing`, a moment ago there was none: it is not looked for, which the broker would log as an error.
    case queue(String, type: DelayQueue.QueueType? = nil, isKnownMissing: Bool = false)
    /// A queue of this name that is not created.
    case existing(String)
    case delayQueue(DelayQueue)
    case failedQueue(String)
    /// A new queue for the ends of tasks (`publish --wait`), which expires a day after its last use.
    case completionQueue(String)
  }

  enum Step: Equatable, Error {
    case send(QueueRequest)
    case ready(ResolvedQueue)
    case failed(AMQPError)
  }

  package struct ResolvedQueue: Equatable {
    /// Messages are published to the queue of this name.
    let name: String
    package var event: QueueSetupEvent?
    /// After which time it must be looked for again; nil for never.
    var timeToLive: Duration?
    /// Whether the queue holds tasks and was missing a moment ago, so that it needs a `NewQueueGuard`.
    var isNew: Bool = false
  }

  /// 1.0's delay queues expire an hour after their last declaration, or later.
  private static let legacyTimeToLive = Duration.seconds(600)

  let target: Target
  private let serverVersion: String
  /// The broker's refusals, nil for a yes, and how many of them the steps have used.
  private var responseErrors: [AMQPError?] = []
  private var replayedResponseCount = 0

  init(_ target: Target, serverVersion broker: String) {
    (self.target, self.serverVersion) = (target, broker)
  }

  /// The answer to the last question; nil means yes.
  func recordResponse(error refusal: AMQPError?) { responseErrors.append(refusal) }

  /// What is to be done now.
  var nextStep: Step {
    replayedResponseCount = 0
    do throws(Step) { return .ready(try resolveTarget()) } catch { return error }
  }

  private func replayOrRequest(_ question: QueueRequest) throws(Step) -> AMQPError? {
    guard replayedResponseCount < responseErrors.count else { throw .send(question) }
    replayedResponseCount += 1
    return responseErrors[replayedResponseCount - 1]
  }

  private func resolveTarget() throws(Step) -> ResolvedQueue {
    switch target {
    case .queue(let name, let type, let isMissing):
      // An existing one needs no permission to configure it.
      if !isMissing, try exists(name) { return ResolvedQueue(name: name) }
      var queue = Queue(name: name)
      queue.arguments["x-queue-type"] = type.map { .text($0.rawValue) }
      let refusal = try replayOrRequest(.declare(queue))
      // Another client may have declared it in the meantime, with other properties.
      if let refusal, refusal.kind != .preconditionFailed { throw .failed(refusal) }
      return ResolvedQueue(name: name, event: refusal == nil ? .created(queue: name) : nil, isNew: true)
    case .existing(let name):
      if try exists(name) { return ResolvedQueue(name: name, timeToLive: KnownQueues.shortTimeToLive) }
      throw .failed(
        AMQPError(.notFound, operation: "inspect queue '\(name)'", detail: "queue '\(name)' does not exist"))
    case .failedQueue(let name):
      if try exists(name) { return ResolvedQueue(name: name) }
      var found = try declareQuorumOrClassic(
        Self.failedQueueDeclaration(name, version: BrokerVersion(serverVersion: serverVersion)), isNew: true)
      found.isNew = true
      return found
    case .completionQueue(let name):
      var queue = Self.failedQueueDeclaration(name, version: BrokerVersion(serverVersion: serverVersion))
      queue.arguments["x-expires"] = .int64(86_400_000)
      return try declareQuorumOrClassic(queue, isNew: true)
    case .delayQueue(let queue):
      do throws(Step) {
        let isNew = try !exists(queue.name)
        var found = try declareQuorumOrClassic(queue.declaration, isNew: isNew)
        found.isNew = isNew
        return found
      } catch .failed(let refusal) where refusal.kind == .accessRefused {
        return try declareLegacy(queue, after: refusal)
      }
    }
  }

  private func exists(_ name: String) throws(Step) -> Bool {
    guard let refusal = try replayOrRequest(.declarePassive(name)) else { return true }
    guard refusal.kind == .notFound else { throw .failed(refusal) }
    return false
  }

  /// Declares a waiting queue or a failed queue, which shows whether an existing one has the same properties.
  private func declareQuorumOrClassic(_ quorum: Queue, isNew: Bool) throws(Step) -> ResolvedQueue {
    guard let refusal = try replayOrRequest(.declare(quorum)) else {
      guard case .delayQueue = target, !isRabbitMQ else { return ResolvedQueue(name: quorum.name) }
      return ResolvedQueue(
        name: quorum.name, event: .mayIgnoreQuorumArguments(queue: quorum.name, serverVersion: serverVersion))
    }
    if isUsable(despite: refusal, isNew: isNew) { return ResolvedQueue(name: quorum.name) }
    guard [.preconditionFailed, .unsupported].contains(refusal.kind) else { throw .failed(refusal) }
    guard let second = try replayOrRequest(.declare(quorum.asClassic)) else {
      // With a mismatch, there was a classic one.
      let isRefused = isNew && refusal.mismatch == nil
      return ResolvedQueue(
        name: quorum.name,
        event: isRefused ? .fellBackToClassic(queue: quorum.name, reason: refusal.detail) : nil)
    }
    guard isUsable(despite: second, isNew: isNew) else { throw .failed(second) }
    return ResolvedQueue(name: quorum.name)
  }

  /// Whether a queue will do although the broker refuses its declaration.
  ///
  /// A new one may have been declared by another client in the meantime.
  private func isUsable(despite refusal: AMQPError, isNew: Bool) -> Bool {
    if refusal.kind == .accessRefused { return !isNew }
    guard let mismatch = refusal.mismatch else { return false }
    // Delay queues of an earlier version expire sooner.
    if case .delayQueue = target { return mismatch.property == "x-expires" }
    return true
  }

  private func declareLegacy(_ queue: DelayQueue, after refusal: AMQPError) throws(Step) -> ResolvedQueue {
    // Any other refusal of the passive declare is repeated by the declare that follows.
    let isNew = try replayOrRequest(.declarePassive(queue.legacyName))?.kind == .notFound
    if let second = try replayOrRequest(.declare(queue.legacyDeclaration)) {
      throw .failed(second.isTransient ? second : refusal)
    }
    return ResolvedQueue(
      name: queue.legacyName,
      event: .fellBackToLegacyName(queue: queue.name, legacyName: queue.legacyName, reason: refusal.detail),
      timeToLive: queue.purpose == .delay ? Self.legacyTimeToLive : nil, isNew: isNew)
  }

  private var isRabbitMQ: Bool { serverVersion.isEmpty || serverVersion.hasPrefix("RabbitMQ") }

  /// A failed queue without a delivery limit, so that inspecting it cannot empty it.
  ///
  /// From RabbitMQ 4.0 on, quorum queues drop a task after 20 deliveries by default, and each look is one. Before 4.0
  /// there is no limit, and -1 would be a limit that is reached at once.
  static func failedQueueDeclaration(_ name: String, version: BrokerVersion?) -> Queue {
    var queue = Queue(name: name, arguments: ["x-queue-type": .text("quorum")])
    if version?.hasDefaultDeliveryLimit == true { queue.arguments["x-delivery-limit"] = .int64(-1) }
    return queue
  }
}

extension Connection {
  /// Finds or declares a queue as workers and publishers do, and waits until it is ready.
  ///
  /// - Parameters:
  ///   - target: The queue.
  ///   - newQueues: Receives the queue if it is new, so that the caller can flush many queues at once. Without a guard, a new
  ///     queue is on disk when this method returns.
  /// - Returns: The queue to publish to.
  /// - Throws: The broker's refusal, or the error that has ended the connection.
  @discardableResult
  package func setUp(
    _ target: QueueSetup.Target, guardedBy newQueues: NewQueueGuard? = nil
  ) throws(AMQPError) -> QueueSetup.ResolvedQueue {
    let setup = QueueSetup(target, serverVersion: serverVersion)
    while true {
      switch setup.nextStep {
      case .ready(let found):
        guard found.isNew else { return found }
        let queueGuard = newQueues ?? NewQueueGuard()
        queueGuard.add(found.name, createdOn: self)
        if newQueues == nil { queueGuard.waitUntilFlushed() }
        return found
      case .failed(let error): throw error
      case .send(let question):
        do throws(AMQPError) {
          try perform(question)
          setup.recordResponse(error: nil)
        } catch {
          guard !error.isTransient, error.kind != .unsupported else { throw error }
          setup.recordResponse(error: error)
        }
      }
    }
  }
}
