internal import AMQP
internal import Glibc
internal import SystemSupport

/// Carries out the requests of `workq ps`, `cancel` and `pause` in a worker, and replies to them.
struct ControlRequestHandler: ~Copyable {
  /// A process that has paused one of the worker's queues.
  private struct Pauser {
    let queue: TaskQueue
    /// The direct reply-to token of the process.
    let caller: String
    let brokerAddress: Address
    /// Whether the worker was consuming the queue at the first request of the process.
    let hasSeenConsumer: Bool
  }

  /// The highest instance ID, up to which every integer is exact as a floating-point number in JSON.
  private static let maxInstanceID: Int = 1 << 53

  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let gates: Gates
  private let scheduler: TaskScheduler
  private let completions: CompletionOutbox
  private let instanceID: Int = .random(in: 1...ControlRequestHandler.maxInstanceID)
  let responder: ControlResponder
  /// The pausing processes, keyed by the ID of the process followed by the name of the queue.
  private var pausers: [String: Pauser] = [:]

  init(
    environment: WorkerEnvironment, tasks: TaskTable, gates: Gates, scheduler: TaskScheduler,
    completions: CompletionOutbox, responder: ControlResponder
  ) {
    self.environment = environment
    self.tasks = tasks
    self.gates = gates
    self.scheduler = scheduler
    self.completions = completions
    self.responder = responder
  }

  /// Carries out a request and queues the reply; a message that is not a valid request is ignored.
  mutating func handle(_ delivery: Delivery, from consumer: Consumer) {
    guard let request = ControlRequest(delivery.message), let brokerAddress = consumer.address else { return }
    // Replies go only to a direct reply-to token. Otherwise, anybody who may publish requests could choose a queue to
    // which the worker sends the bodies of its tasks.
    guard let caller = delivery.replyTo, DirectReply.isToken(caller) else { return }
    let queue = consumer.queue
    let argument = request.argument
    var matchingTasks: [HeldTask] = []
    switch request.kind {
    case .list: matchingTasks = activeTasks(of: queue) { $0.hasPrefix(argument) }
    case .cancel:
      matchingTasks = activeTasks(of: queue) { $0 == argument }
      for task in matchingTasks { task.cancellers.append((caller: caller, address: brokerAddress)) }
    case .pause:
      let hasSeenConsumer = pausers[argument + queue.name]?.hasSeenConsumer ?? queue.isConsumed
      handlePause(of: queue, by: argument)
      pausers[argument + queue.name] = Pauser(
        queue: queue, caller: caller, brokerAddress: brokerAddress, hasSeenConsumer: hasSeenConsumer)
    case .resume:
      if let event = queue.pauses.recordResume(by: argument) { environment.report(event) }
      pausers[argument + queue.name] = nil
    }
    var reply = makeReply(for: queue)
    reply.controlQueue = consumer.controlQueue
    reply.tasks = matchingTasks.map { ControlTaskInfo($0) }
    if request.kind == .cancel {
      for index in reply.tasks.indices { reply.tasks[index].state = .stopping }
      scheduler.cancel(matchingTasks)
    }
    responder.enqueue(reply, to: caller, at: brokerAddress)
  }

  /// Begins or renews a pause, unless the pausing process cannot learn that a task is still running.
  ///
  /// `workq pause` takes a consumer that vanishes without a reply for a worker that has exited. So a worker whose replies are
  /// refused ends the pause, and consumes again. The first request is always obeyed, because its reply may be accepted.
  /// A worker that was not consuming stays paused, because `workq pause` would not notice it, and start its command anyway.
  private func handlePause(of queue: TaskQueue, by pauserID: String) {
    let wouldBeNoticed = pausers[pauserID + queue.name]?.hasSeenConsumer == true
    if wouldBeNoticed, let refusal = responder.refusal, tasks.count(.running, of: queue) > 0 {
      if let event = queue.pauses.abandon(after: refusal) { environment.report(event) }
      return
    }
    if let event = queue.pauses.recordPause(by: pauserID) { environment.report(event) }
    scheduler.requeueIfGated(queue)
  }

  /// Sends a last reply to each pausing process, and closes the responder; call this when no task is running any more.
  ///
  /// Without that reply, `workq pause` would wait a long time for the tasks of a worker that has already exited.
  func close() {
    for pauser in pausers.values where pauser.queue.isPaused {
      responder.enqueue(makeReply(for: pauser.queue), to: pauser.caller, at: pauser.brokerAddress)
    }
    responder.poll(isLastChance: true)
    responder.close()
  }

  /// Replies to the callers of `workq cancel` with what became of their tasks, and publishes all queued replies.
  func sendReplies(about cancellations: [AttemptResult]) {
    for result in cancellations {
      var reply = makeReply(for: result.task.queue)
      var taskInfo = ControlTaskInfo(result.task)
      taskInfo.state = Self.finalState(after: result)
      reply.tasks = [taskInfo]
      for canceller in result.task.cancellers {
        responder.enqueue(reply, to: canceller.caller, at: canceller.address)
      }
    }
    responder.poll()
  }

  /// Returns what became of a cancelled task.
  private static func finalState(after result: AttemptResult) -> ControlTaskInfo.State {
    let isHeld = result.task.state == .unpublishable || result.task.plan == .leaveUnacked
    if result.isOrphaned || result.decision == .release || isHeld { return .redelivered }
    if result.isParkingPostponed { return .postponed }
    return result.decision == .ack ? .done : .parked
  }

  /// Returns the prefetched and running tasks of a queue whose message IDs satisfy `predicate`.
  private func activeTasks(of queue: TaskQueue, whereID predicate: (String) -> Bool) -> [HeldTask] {
    tasks.all { task in
      let isActive = task.state == .prefetched || task.state == .running
      return isActive && task.queue === queue && predicate(task.delivery.message.properties.messageID ?? "")
    }
  }

  /// Returns the number of cancelled subscriptions to a queue whose deliveries are not all settled.
  private func cancelledConsumerCount(of queue: TaskQueue) -> Int {
    var numbers = Set(tasks.all { $0.queue === queue && $0.ackState == .unacked }.map(\.subscriptionNumber))
    if queue.isConsumed { numbers.remove(queue.subscriptionNumber) }
    return numbers.count
  }

  /// Returns a reply that describes this worker's state for a queue, without a task list.
  private func makeReply(for queue: TaskQueue) -> ControlReply {
    var reply = ControlReply()
    reply.host = environment.options.host
    reply.pid = Int(getpid())
    reply.instanceID = instanceID
    reply.queue = queue.name
    reply.isConsuming = queue.isConsumed
    reply.cancelledConsumerCount = cancelledConsumerCount(of: queue)
    reply.isServing = gates.isServing(queue)
    reply.isPaused = queue.isPaused
    reply.otherActiveQueues = environment.queues.filter { $0 !== queue && !$0.isPaused }.map(\.name)
    reply.runningCount = tasks.count(.running, of: queue)
    reply.prefetchedCount = tasks.count(.prefetched, of: queue)
    let heldTasks = tasks.all { $0.queue === queue }
    reply.keptCount = heldTasks.count { $0.state == .kept || $0.state == .awaitingClaim }
    reply.pendingCompletionCount = heldTasks.count + (completions.hasPendingCompletions ? 1 : 0)
    // The broker has requeued the tasks that await their redelivery, so they are in a queue or in another worker. A kept
    // task is counted by its keeper.
    reply.unfinishedCount = heldTasks.count { $0.state != .awaitingRedelivery && !$0.isKeptElsewhere }
    reply.busyQueue = tasks.all(.running).first { $0.queue !== queue }?.queue.name
    reply.retryDelays = environment.options.retryPolicy.backoffDelays
    reply.failedQueue = queue.failedQueue
    reply.usedRelatedQueues = queue.usedRelatedQueues.sorted()
    reply.retriesByBroker = environment.options.retryPolicy.retriesByBroker
    return reply
  }
}

extension ControlTaskInfo {
  fileprivate init(_ task: HeldTask) {
    let message = task.delivery.message
    self.init()
    messageID = message.properties.messageID
    commandPID = task.state == .running ? task.commandPID.map { Int($0) } : nil
    if task.state == .prefetched {
      state = .prefetched
      elapsed = .now - task.deliveryTime
    } else {
      state = task.isOrphaned && !task.isKeptElsewhere ? .orphaned : .running
      elapsed = .now - task.startTime
    }
    attempt = task.attempt > 0 ? task.attempt : task.delivery.attempt
    isRedelivered = task.history.wasDeliveredBefore
    progress = task.progress
    outputFile = task.outputFile?.description
    keeper = task.isKeptElsewhere ? task.claim?.phase.keeper?.workerName : nil
    let beginning = BodyExcerpt.beginning(of: message.body, maxBytes: Self.maxBodyPartLength)
    bodyPrefix = String(decoding: beginning, as: UTF8.self)
    if message.body.count >= Self.maxBodyPartLength {
      let excerpt = BodyExcerpt.make(of: message.body, maxBytesPerEnd: Self.maxBodyPartLength)
      bodyExcerpt = String(decoding: excerpt, as: UTF8.self)
    }
  }
}
