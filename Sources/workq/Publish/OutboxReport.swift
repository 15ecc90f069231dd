internal import AMQP
internal import WorkQueue

/// Prints what happens to the connection and the queues of `workq publish`.
struct OutboxReport {
  let settings: Settings
  /// The type with which the publisher creates a missing queue, or nil for the virtual host's default type.
  let newQueueType: QueueType?
  var lastCreatedQueue: String?
  private var console: Console { settings.output.console }

  mutating func handle(_ event: OutboxEvent) {
    switch event {
    case .queueSetup(.created(let queue)):
      // In a restore, both a returned task and a delayed task can declare the same work queue.
      if settings.publish.input.isJSONLines, queue == lastCreatedQueue { return }
      lastCreatedQueue = queue
      Self.report(event, to: console)
      printAdvice(forCreatedQueue: queue)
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
  private func printAdvice(forCreatedQueue queue: String) {
    if !Console.stderrIsTerminal {
      for note in settings.terminalNotes { console.info(note) }
    }
    guard (settings.publish.properties.priority ?? 0) > 0 else { return }
    console.info(priorityNote(forCreatedQueue: queue))
  }

  /// Says in which queues `--priority` has an effect, and how a classic queue gets priorities without losing its tasks.
  ///
  /// Without `newQueueType`, the queue has the virtual host's default type, which the publisher does not know. If that type
  /// is quorum, `--recreate` refuses the queue, and changes nothing.
  private func priorityNote(forCreatedQueue queue: String) -> String {
    let explanation: String =
      "--priority has an effect only if '\(queue)' is a quorum queue of RabbitMQ 4, where urgent tasks need 5 or "
      + "more, or has priorities"
    guard newQueueType != .quorum else { return explanation }
    let declare: String = settings.connection.suggestedCommand(
      "declare", "--type classic --max-priority 10 --recreate", Quoted.queueOperands([queue]))
    return "\(explanation) (to add them to a classic queue, let its publishers end, and run: \(declare))"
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
