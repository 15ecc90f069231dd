internal import AMQP
internal import Glibc
internal import SystemSupport

/// What is published for a task: its copy for a retry queue, for the failed queue or for the end of its own queue, its
/// answer, or a question.
final class TaskPublish: PendingPublish {
  enum Destination: Equatable {
    /// A queue from which the task returns to the work queue after this time.
    case retryQueue(delay: Duration)
    case failedQueue
    /// The end of the work queue, after an attempt that failed.
    case workQueue
    /// The same without a run, with this number of recorded starts.
    case replacement(recordedStarts: Int)
    case replyQueue
    /// The queue for which the task's output is a task.
    case nextQueue
    /// None: it asks whether somebody still waits for the answer.
    case replyQueueCheck

    /// Whether it comes before a run: then it has a limited time.
    var isBeforeRun: Bool { if case .replacement = self { true } else { self == .replyQueueCheck } }

    /// How long the task waits for its retry; nil for other copies.
    var retryDelay: Duration? { if case .retryQueue(let delay) = self { delay } else { nil } }
  }

  /// How long one before a run may take, also while the broker blocks publishers.
  ///
  /// After a run there is no limit: the task would fail again and again meanwhile.
  private static let timeoutBeforeRun = Duration.seconds(5)

  let task: HeldTask
  /// Until when it is tried to publish it.
  let deadline: Instant
  let destination: Destination

  var message: Message { envelope.message }
  override var isAwaited: Bool { task.state == .publishing && task.currentPublish === self }

  /// When to go on without it.
  ///
  /// Never once a replacement was sent: it may arrive later, and there would be two tasks; of one that kills its workers, one
  /// more with each of them.
  var confirmDeadline: Instant {
    if case .replacement = destination, sentAt != .never { return .never }
    return deadline
  }

  /// Whether it is tried until it is published, or the worker stops.
  var retriesUntilShutdown: Bool { if case .publish(_, _, _, nil) = task.plan { true } else { false } }

  override var alwaysCreatesQueue: Bool { destination == .nextQueue }

  init(
    of job: HeldTask, message: Message, to destination: Destination, queue: String, deadline: Instant = .never
  ) {
    self.task = job
    self.deadline = deadline
    self.destination = destination
    let needs: QueueSetup.Target? =
      switch destination {
      case .retryQueue(let delay): .delayQueue(.retry(of: queue, after: delay))
      case .failedQueue: .failedQueue(queue)
      case .replyQueueCheck: .existing(queue)
      case .workQueue, .replacement, .replyQueue, .nextQueue: nil
      }
    super.init(Envelope(message, routingKey: queue), requiredQueue: needs)
  }

  /// What is published for a task; after its run, headers say how that ended.
  convenience init(for job: HeldTask, to destination: Destination, options: Worker.Options, at now: Instant) {
    let deadline = destination.isBeforeRun ? now + Self.timeoutBeforeRun : .never
    let (queue, delivery) = (job.queue.name, job.delivery)
    switch destination {
    case .replyQueueCheck:
      self.init(
        of: job, message: Message(body: []), to: destination, queue: delivery.replyTo ?? "",
        deadline: deadline)
    case .replacement(let starts):
      var replacement = delivery.replacement(in: queue, starts: starts)
      if job.needsIdentity {
        var ids = MessageIDGenerator()
        replacement.properties.headers?[TaskHeaders.identity] = .text(ids.next())
      }
      self.init(of: job, message: replacement, to: destination, queue: queue, deadline: deadline)
    case .replyQueue, .nextQueue:
      let queue = destination == .replyQueue ? delivery.replyTo : options.outputRouting.nextQueue
      self.init(
        of: job,
        message: job.outputMessage(
          for: destination, queue: queue ?? "", options: options.outputRouting, at: now), to: destination,
        queue: queue ?? "")
    case .workQueue, .retryQueue:
      self.init(
        of: job, message: Self.copy(of: job, for: destination, options: options, at: now), to: destination,
        queue: queue)
    case .failedQueue:
      self.init(
        of: job, message: Self.copy(of: job, for: destination, options: options, at: now), to: destination,
        queue: job.queue.failedQueue)
    }
  }

  private static func copy(
    of job: HeldTask, for destination: Destination, options: Worker.Options, at now: Instant
  ) -> Message {
    guard let result = job.result else { return job.delivery.message }
    var message = job.delivery.copy(after: result, on: options.host, at: UInt64(time(nil)))
    if destination == .failedQueue {
      message.properties.headers?[TaskHeaders.isParked] = .boolean(true)
    } else if options.outputRouting.servesCallers {
      message.properties.headers?[TaskHeaders.callTimeout] = job.remainingCallTime(
        after: destination.retryDelay ?? .zero, from: now
      ).map { .int64($0.milliseconds) }
    }
    return message
  }

  /// The same without the headers that are not necessary; nil when there are none.
  var withoutOptionalHeaders: TaskPublish? {
    var message = message
    for name in [TaskHeaders.stderr, TaskHeaders.reason, "traceparent", "tracestate"] {
      message.properties.headers?[name] = nil
    }
    return message == self.message
      ? nil : TaskPublish(of: task, message: message, to: destination, queue: queue)
  }
}
