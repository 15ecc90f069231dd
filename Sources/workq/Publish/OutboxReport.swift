internal import AMQP
internal import WorkQueue

/// Prints what happens to the connection and the queues of `workq publish`.
struct OutboxReport {
  /// The lowest priority with which a task overtakes the others in a quorum queue.
  private static let lowestUrgentPriority: UInt8 = 5
  /// The priority of a task that has none, in a quorum queue with strict priorities.
  private static let defaultPriority: UInt8 = 4

  let settings: Settings
  /// The version of the broker that was reached last, or nil if that is not RabbitMQ.
  var brokerVersion: BrokerVersion?
  var lastCreatedQueue: String?
  private var console: Console { settings.output.console }

  mutating func handle(_ event: OutboxEvent) {
    switch event {
    case .connected(let serverVersion, _):
      brokerVersion = BrokerVersion(serverVersion: serverVersion)
      Self.report(event, to: console)
    case .queueSetup(.created(let queue, let type)):
      // In a restore, both a returned task and a delayed task can declare the same work queue.
      if settings.publish.input.isJSONLines, queue == lastCreatedQueue { return }
      lastCreatedQueue = queue
      Self.report(event, to: console)
      printAdvice(forCreatedQueue: queue, type: type)
    case .blocked, .unblocked:
      // Cron mails every line on stderr, and a resource alarm needs no mail while the spool takes the tasks.
      if !settings.publish.spool.isEnabled || Console.stderrIsTerminal { Self.report(event, to: console) }
    default: Self.report(event, to: console)
    }
  }

  /// Prints notes about a command line that may not do what the user meant, after the publish has created its queue.
  ///
  /// The notes are printed even without a terminal, because a queue is created only once, so a script does not repeat
  /// them.
  private func printAdvice(forCreatedQueue queue: String, type: QueueType?) {
    if !Console.stderrIsTerminal {
      for note in settings.terminalNotes { console.info(note) }
    }
    if let note = priorityNote(forCreatedQueue: queue, type: type) { console.info(note) }
  }

  /// Says how a new queue can get priorities without losing its tasks, unless `--priority` has its effect there.
  ///
  /// Without a `type`, the queue has the virtual host's default type. On RabbitMQ 4, it is then classic, because the broker
  /// has refused a quorum queue.
  private func priorityNote(forCreatedQueue queue: String, type: QueueType?) -> String? {
    guard let priority = settings.publish.properties.priority else { return nil }
    if type == .quorum, brokerVersion?.quorumQueuesHaveStrictPriorities == true,
      priority < Self.defaultPriority
    {
      return
        "with --priority \(priority), a task runs after all tasks without a priority in the quorum queue '\(queue)' "
        + "(to make it urgent, use \(Self.lowestUrgentPriority) or more)"
    }
    guard priority > 0 else { return nil }
    guard type == .quorum, brokerVersion?.quorumQueuesHavePriorities == true else {
      let declare: String = settings.connection.suggestedCommand(
        "declare", "--type classic --max-priority 10 --recreate", Quoted.queueOperands([queue]))
      return
        "--priority has no effect, because '\(queue)' has no priorities (to make it a classic queue with priorities, "
        + "let its publishers end, and run: \(declare))"
    }
    guard priority < Self.lowestUrgentPriority else { return nil }
    return "--priority \(priority) does not make a task urgent in the quorum queue '\(queue)' "
      + "(use \(Self.lowestUrgentPriority) or more)"
  }

  /// Prints an event of the outbox; `call` and `move` use this method, too.
  static func report(_ event: OutboxEvent, to console: Console) {
    switch event {
    case .connected(let serverVersion, let address):
      console.debug("connected to \(serverVersion) at \(address.location)")
    case .declaring(let queue):
      console.debug("queue '\(queue)' does not exist; declaring it, and publishing again")
    case .createdDelayQueue(let queue):
      console.debug("declared the delay queue '\(queue.name)'")
    case .queueSetup(.mayIgnoreQuorumArguments):
      // Only workers print this warning.
      break
    case .queueSetup(let event):
      event.report(to: console)
    case .blocked(let reason, let timeout):
      console.warning(
        "the broker blocks publishers (\(ResourceAlarm.description(of: reason))); "
          + "waiting up to \(timeout.formatted)")
    case .unblocked:
      console.warning("the broker accepts tasks again")
    case .sentTwice(let count):
      let pronoun = count == 1 ? "it" : "them"
      console.alwaysWarn(
        "\(NumberFormat.taskCount(count)) may run twice: the broker refused a later task before it had confirmed "
          + "\(pronoun), so workq sent \(pronoun) again")
    case .nacked(let reason, let timeout):
      console.warning("the broker refused a task: \(reason); trying again for up to \(timeout.formatted)")
    case .disconnected(let error, let unconfirmedCount, let retryDelay):
      let resendNote =
        unconfirmedCount > 0 ? "; unconfirmed tasks (\(unconfirmedCount)) will be sent again" : ""
      let nextStep =
        retryDelay == .zero ? "trying the next broker" : "trying again in \(retryDelay.formatted)"
      console.warning("\(error.fullDescription); \(nextStep)\(resendNote)")
    }
  }
}
