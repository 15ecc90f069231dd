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
    case queue(String, type: WaitingQueue.Form? = nil, isMissing: Bool = false)
    /// A queue of this name that is not created.
    case existing(String)
    case waiting(WaitingQueue)
    case failedQueue(String)
    /// A new queue for the ends of tasks (`publish --wait`), which expires a day after its last use.
    case ends(String)
  }

  enum Step: Equatable, Error {
    case ask(Question)
    case ready(Found)
    case failed(AMQPError)
  }

  package struct Found: Equatable {
    /// Messages are published to the queue of this name.
    let name: String
    package var event: WaitingQueueEvent?
    /// After which time it must be looked for again; nil for never.
    var lease: Duration?
    /// Whether the queue holds tasks and was missing a moment ago, so that it needs a `NewQueueGuard`.
    var isNew: Bool = false
  }

  /// 1.0's delay queues expire an hour after their last declaration, or later.
  private static let formerLease = Duration.seconds(600)

  let target: Target
  private let broker: String
  /// The broker's refusals, nil for a yes, and how many of them the steps have used.
  private var answers: [AMQPError?] = []
  private var used = 0

  init(_ target: Target, on broker: String) { (self.target, self.broker) = (target, broker) }

  /// The answer to the last question; nil means yes.
  func answered(_ refusal: AMQPError?) { answers.append(refusal) }

  /// What is to be done now.
  var step: Step {
    used = 0
    do throws(Step) { return .ready(try find()) } catch { return error }
  }

  private func ask(_ question: Question) throws(Step) -> AMQPError? {
    guard used < answers.count else { throw .ask(question) }
    used += 1
    return answers[used - 1]
  }

  private func find() throws(Step) -> Found {
    switch target {
    case .queue(let name, let type, let isMissing):
      // An existing one needs no permission to configure it.
      if !isMissing, try exists(name) { return Found(name: name) }
      var queue = Queue(name: name)
      queue.arguments["x-queue-type"] = type.map { .text($0.rawValue) }
      let refusal = try ask(.declare(queue))
      // Another client may have declared it in the meantime, with other properties.
      if let refusal, refusal.kind != .preconditionFailed { throw .failed(refusal) }
      return Found(name: name, event: refusal == nil ? .created(queue: name) : nil, isNew: true)
    case .existing(let name):
      if try exists(name) { return Found(name: name, lease: KnownQueues.shortLease) }
      throw .failed(AMQPError(.notFound, "inspect queue '\(name)'", "queue '\(name)' does not exist"))
    case .failedQueue(let name):
      if try exists(name) { return Found(name: name) }
      var found = try declare(Self.failedQueue(name, on: BrokerVersion(broker: broker)), isNew: true)
      found.isNew = true
      return found
    case .ends(let name):
      var queue = Self.failedQueue(name, on: BrokerVersion(broker: broker))
      queue.arguments["x-expires"] = .int64(86_400_000)
      return try declare(queue, isNew: true)
    case .waiting(let queue):
      do throws(Step) {
        let isNew = try !exists(queue.name)
        var found = try declare(queue.declaration, isNew: isNew)
        found.isNew = isNew
        return found
      } catch .failed(let refusal) where refusal.kind == .accessRefused {
        return try declareFormer(queue, refusal)
      }
    }
  }

  private func exists(_ name: String) throws(Step) -> Bool {
    guard let refusal = try ask(.look(name)) else { return true }
    guard refusal.kind == .notFound else { throw .failed(refusal) }
    return false
  }

  /// Declares a waiting queue or a failed queue, which shows whether an existing one has the same properties.
  private func declare(_ quorum: Queue, isNew: Bool) throws(Step) -> Found {
    guard let refusal = try ask(.declare(quorum)) else {
      guard case .waiting = target, !isRabbitMQ else { return Found(name: quorum.name) }
      return Found(name: quorum.name, event: .isUnsafe(queue: quorum.name, broker: broker))
    }
    if isUsable(refusal, isNew) { return Found(name: quorum.name) }
    guard [.preconditionFailed, .unsupported].contains(refusal.kind) else { throw .failed(refusal) }
    guard let second = try ask(.declare(quorum.classic)) else {
      // With a mismatch, there was a classic one.
      let isRefused = isNew && refusal.mismatch == nil
      return Found(
        name: quorum.name, event: isRefused ? .isClassic(queue: quorum.name, reason: refusal.detail) : nil)
    }
    guard isUsable(second, isNew) else { throw .failed(second) }
    return Found(name: quorum.name)
  }

  /// Whether a queue will do although the broker refuses its declaration.
  ///
  /// A new one may have been declared by another client in the meantime.
  private func isUsable(_ refusal: AMQPError, _ isNew: Bool) -> Bool {
    if refusal.kind == .accessRefused { return !isNew }
    guard let mismatch = refusal.mismatch else { return false }
    // Delay queues of an earlier version expire sooner.
    if case .waiting = target { return mismatch.property == "x-expires" }
    return true
  }

  private func declareFormer(_ queue: WaitingQueue, _ refusal: AMQPError) throws(Step) -> Found {
    // Any other refusal of the passive declare is repeated by the declare that follows.
    let isNew = try ask(.look(queue.formerName))?.kind == .notFound
    if let second = try ask(.declare(queue.formerDeclaration)) {
      throw .failed(second.isTransient ? second : refusal)
    }
    return Found(
      name: queue.formerName,
      event: .usesFormerName(queue: queue.name, former: queue.formerName, reason: refusal.detail),
      lease: queue.purpose == .delay ? Self.formerLease : nil, isNew: isNew)
  }

  private var isRabbitMQ: Bool { broker.isEmpty || broker.hasPrefix("RabbitMQ") }

  /// A failed queue without a delivery limit, so that inspecting it cannot empty it.
  ///
  /// From RabbitMQ 4.0 on, quorum queues drop a task after 20 deliveries by default, and each look is one. Before 4.0
  /// there is no limit, and -1 would be a limit that is reached at once.
  static func failedQueue(_ name: String, on version: BrokerVersion?) -> Queue {
    var queue = Queue(name: name, arguments: ["x-queue-type": .text("quorum")])
    if version?.limitsDeliveries == true { queue.arguments["x-delivery-limit"] = .int64(-1) }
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
  ) throws(AMQPError) -> QueueSetup.Found {
    let setup = QueueSetup(target, on: broker)
    while true {
      switch setup.step {
      case .ready(let found):
        guard found.isNew else { return found }
        let queueGuard = newQueues ?? NewQueueGuard()
        queueGuard.add(found.name, createdOn: self)
        if newQueues == nil { queueGuard.waitUntilFlushed() }
        return found
      case .failed(let error): throw error
      case .ask(let question):
        do throws(AMQPError) {
          try answer(to: question)
          setup.answered(nil)
        } catch {
          guard !error.isTransient, error.kind != .unsupported else { throw error }
          setup.answered(error)
        }
      }
    }
  }
}
