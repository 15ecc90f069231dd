package import AMQP
package import SystemSupport

/// Waits until workers have completed the tasks of `publish --wait`.
///
/// 1. `open()` starts to consume the completion queue. The `Publisher` then lets the waiter read completions while it
///    publishes, and `wait(until:isCancelled:)` takes over after the last task.
/// 2. When no completion arrives for a while, a `LostTaskSearch` looks for the pending tasks, and says why they do not
///    end.
package final class TaskWaiter {
  package enum Event {
    /// A task has ended, or a parked task was retried.
    case completed(Completion)
    /// The output of a batch has become a task in this queue, for which the waiter cannot wait.
    case endedAtBatch(nextQueue: String)
    case outage(OutageEvent)
    /// The completion queue has vanished, so that tasks that are done may be reported as lost.
    case completionQueueVanished
    case search(LostTaskSearch.Event)
    /// A turn of the loop in `wait(until:isCancelled:)` has passed, which takes half a second at most.
    case tick
  }

  private static let tickInterval: Duration = .milliseconds(500)

  package let workQueue: String
  package private(set) var tasks: AwaitedTasks = AwaitedTasks()
  private let report: (Event, AwaitedTasks) -> Void
  private var reader: CompletionReader
  private let search: LostTaskSearch
  /// The completions that have overtaken the publisher confirms of their tasks, by the tasks' numbers.
  private var earlyCompletions: [Int: [Completion]] = [:]
  private var reportedNextQueues: Set<String> = []
  /// The permanent error because of which no more completions can be read.
  private var readError: AMQPError?

  /// Makes a waiter for the tasks that are published to `workQueue`; `retryTimeout` is for `open()`.
  package init(
    workQueue: String, brokers: BrokerList, options: Connection.Options, retryTimeout: Duration,
    report: @escaping (Event, AwaitedTasks) -> Void
  ) {
    self.workQueue = workQueue
    self.report = report
    reader = CompletionReader(
      queue: RelatedQueueNames(of: workQueue).makeRandomName(), brokers: brokers, options: options,
      retryTimeout: retryTimeout)
    search = LostTaskSearch(options: options)
  }

  /// The name of the queue to which workers publish the completions.
  package var completionQueue: String { reader.queue }
  /// Why completions cannot be read at the moment, so that pending tasks may well be done.
  package var outageError: AMQPError? { reader.outageError }
  /// The work queues that the tasks are known to have reached, including those of `--then`.
  package var workQueues: [String] { search.workQueues }
  /// The delays with which the tasks were published, in ascending order.
  package var delays: [Duration] { search.delays }
  /// Whether the tasks may have passed through other work queues than `workQueue`.
  package var involvesOtherQueues: Bool { search.involvesQueues(otherThan: workQueue) }

  // MARK: While tasks are published

  /// Declares the completion queue, and blocks until it is consumed.
  ///
  /// - Throws: Why that has failed, or `interrupted` after a signal.
  package func open() throws(AMQPError) {
    while true {
      readCompletions()
      if let readError { throw readError }
      if let signal = Signals.stopSignal { throw Publisher.interruptedError(signal: signal) }
      if reader.isConsuming { return }
      waitForBroker(until: .never)
    }
  }

  /// Adds a task that the broker has confirmed.
  package func add(_ task: PublishTask) {
    tasks.add(task.number)
    search.add(task)
    for completion in earlyCompletions.removeValue(forKey: task.number) ?? [] { record(completion) }
  }

  /// The latest time for the next call of `readCompletions()`.
  var nextReadTime: Instant { readError == nil ? reader.nextDeadline : .never }

  func watch(on loop: inout EventLoop) { loop.watch(reader.connection) }

  /// Handles the completions that have arrived, and reconnects if necessary, without blocking.
  ///
  /// A permanent error is kept for `wait(until:isCancelled:)`, because it is no reason to stop publishing.
  func readCompletions() {
    guard readError == nil else { return }
    do throws(AMQPError) {
      try reader.poll(emit: handle)
    } catch {
      readError = error
    }
  }

  private func handle(_ event: CompletionReader.Event) {
    switch event {
    case .received(let completions):
      completions.forEach(record)
      search.restart()
    case .consuming:
      search.restart()
    case .outage(let event):
      if case .ended(wasUnreachable: true) = event { search.lastOutageEnd = .now }
      report(.outage(event), tasks)
    case .queueVanished:
      report(.completionQueueVanished, tasks)
    }
  }

  private func record(_ completion: Completion) {
    guard tasks.contains(completion.taskNumber) else {
      earlyCompletions[completion.taskNumber, default: []].append(completion)
      return
    }
    switch completion.status {
    case .forwarded:
      search.addNextQueue(completion.reason)
    case .batched:
      let isNew = reportedNextQueues.insert(completion.reason).inserted
      if isNew { report(.endedAtBatch(nextQueue: completion.reason), tasks) }
    case .done, .parked, .dropped, .lost, .retried:
      let hasChanged = tasks.record(completion)
      if hasChanged { report(.completed(completion), tasks) }
    }
  }

  // MARK: After the last task

  /// Blocks until every task has ended, a signal arrives, the deadline passes, or `isCancelled` returns true.
  ///
  /// The completions that have arrived are read even if the deadline has passed already.
  ///
  /// - Throws: A permanent error because of which the completions of pending tasks cannot be read.
  package func wait(until deadline: Instant, isCancelled: () -> Bool) throws(AMQPError) {
    Signals.interruptRequests(afterSignalCount: 1)
    search.restart()
    defer { search.cancelCount() }
    while true {
      readCompletions()
      guard tasks.pendingCount > 0, Signals.stopSignal == nil, !deadline.hasPassed, !isCancelled() else {
        return
      }
      if let readError { throw readError }
      // This follows `readCompletions()`, because a completion that has arrived during the search restarts the search.
      if search.hasFoundTasksLost, reader.isConsuming { return recordPendingTasksAsLost() }
      report(.tick, tasks)
      guard reader.isConsuming, let address = reader.connection?.address else {
        waitForBroker(until: min(deadline, .after(Self.tickInterval)))
        continue
      }
      if search.nextStepTime.hasPassed {
        search.advance(at: address, by: deadline) { report(.search($0), tasks) }
      } else {
        waitForBroker(until: min(deadline, search.nextStepTime, .after(Self.tickInterval)))
      }
    }
  }

  private func waitForBroker(until deadline: Instant) {
    var loop = EventLoop()
    watch(on: &loop)
    loop.watch(Interruption.connectDescriptor)
    loop.wait(until: min(deadline, nextReadTime))
  }

  private func recordPendingTasksAsLost() {
    let reason = "no queue contains it, and no worker runs it; it may be done"
    for number in tasks.pendingNumbers {
      record(Completion(taskNumber: number, status: .lost, reason: reason))
    }
  }

  /// Deletes the completion queue, and closes the connection; a second call does nothing.
  package func deleteQueueAndClose() { reader.deleteQueueAndClose() }
}
