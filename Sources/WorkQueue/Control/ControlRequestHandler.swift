internal import AMQP
internal import Glibc
internal import SystemSupport

/// A worker as one of its queue's fleet: it answers the requests of `ps`, `cancel` and `pause`.
struct ControlRequestHandler: ~Copyable {
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let scheduler: TaskScheduler
  private let completionNotifier: CompletionNotifier
  private let instanceID = Int.random(in: 1...(1 << 53))
  var responder: ControlResponder
  /// Who has asked for a pause, and of which queue, by their processes.
  private var pausers: [String: (queue: TaskQueue, caller: String, address: Address)] = [:]

  init(
    environment: WorkerEnvironment, tasks: TaskTable, scheduler: TaskScheduler,
    completionNotifier: CompletionNotifier
  ) {
    self.environment = environment
    self.tasks = tasks
    self.scheduler = scheduler
    self.completionNotifier = completionNotifier
    responder = ControlResponder(connectionOptions: environment.connectionOptions)
  }

  /// Does what a request asks for, and answers; ignores other messages.
  mutating func handle(_ delivery: Delivery, from consumer: Consumer) {
    guard let request = ControlRequest(delivery.message), let address = consumer.address,
      // No other queue: anybody who may publish requests would choose where the tasks' bodies go.
      let caller = delivery.replyTo, DirectReply.isToken(caller)
    else { return }
    let (queue, asker) = (consumer.queue, (caller: caller, address: address))
    let argument = request.argument
    var jobs: [HeldTask] = []
    switch request.kind {
    case .list: jobs = self.activeTasks(of: queue) { $0.hasPrefix(argument) }
    case .cancel:
      jobs = self.activeTasks(of: queue) { $0 == argument }
      for job in jobs { job.cancellers.append(asker) }
    case .pause:
      queue.pauses.recordPause(by: argument).map(environment.report)
      scheduler.requeueIfGated(queue)
      pausers[argument + queue.name] = (queue, asker.caller, asker.address)
    case .resume:
      queue.pauses.recordResume(by: argument).map(environment.report)
      pausers[argument + queue.name] = nil
    }
    var answer = makeReply(for: queue)
    answer.tasks = jobs.map { ControlTaskInfo($0) }
    if request.kind == .cancel {
      for index in answer.tasks.indices { answer.tasks[index].state = .stopping }
      scheduler.cancel(jobs)
    }
    responder.enqueue(answer, to: asker.caller, at: asker.address)
  }

  /// Ends the connection, when no task runs any more: who waits for that would wait for long.
  mutating func close() {
    for (queue, caller, address) in pausers.values where queue.isPaused {
      responder.enqueue(makeReply(for: queue), to: caller, at: address)
    }
    responder.poll()
    responder.close()
  }

  /// A queue's tasks with such message ids that wait or run.
  private func activeTasks(of queue: TaskQueue, whereID isMeant: (String) -> Bool) -> [HeldTask] {
    tasks.all { job in
      (job.state == .prefetched || job.state == .running) && job.queue === queue
        && isMeant(job.delivery.message.properties.messageID ?? "")
    }
  }

  /// What this worker does for a queue.
  private func makeReply(for queue: TaskQueue) -> ControlReply {
    var answer = ControlReply()
    (answer.host, answer.pid, answer.instanceID) = (environment.options.host, Int(getpid()), instanceID)
    (answer.queue, answer.isConsuming, answer.isPaused) = (queue.name, queue.isConsumed, queue.isPaused)
    (answer.runningCount, answer.prefetchedCount) = (
      tasks.count(.running, of: queue), tasks.count(.prefetched, of: queue)
    )
    answer.pendingCompletionCount =
      tasks.all { $0.queue === queue }.count + (completionNotifier.hasUnconfirmedCompletions ? 1 : 0)
    return answer
  }

  /// Sends answers about cancelled tasks, when they are parked, and others that wait.
  mutating func sendReplies(about cancellations: [AttemptResult]) {
    for end in cancellations {
      var (answer, task) = (makeReply(for: end.task.queue), ControlTaskInfo(end.task))
      let isReturned = end.isOrphaned || end.decision == .release || end.task.state == .unpublishable
      task.state = isReturned ? .redelivered : end.decision == .ack ? .done : .parked
      answer.tasks = [task]
      for (caller, address) in end.task.cancellers { responder.enqueue(answer, to: caller, at: address) }
    }
    responder.poll()
  }
}

extension ControlTaskInfo {
  /// What callers see of a body, in bytes; they show 40 characters.
  private static let maxBodyPrefixLength = 200

  fileprivate init(_ job: HeldTask) {
    let message = job.delivery.message
    self.init()
    messageID = message.properties.messageID
    commandPID = job.state == .running ? job.commandPID.map { Int($0) } : nil
    state = job.state == .prefetched ? .prefetched : job.isOrphaned ? .orphaned : .running
    elapsed = .now - (job.state == .prefetched ? job.deliveryTime : job.startTime)
    attempt = job.attempt > 0 ? job.attempt : job.delivery.attempt
    isRedelivered = job.history.wasDeliveredBefore
    progress = job.progress
    bodyPrefix = String(decoding: message.body.prefix(Self.maxBodyPrefixLength), as: UTF8.self)
  }
}
