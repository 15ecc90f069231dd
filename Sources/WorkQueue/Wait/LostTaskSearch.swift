package import AMQP
internal import SystemSupport

/// Looks for the pending tasks of `publish --wait` when no completion has arrived for a while.
///
/// The tasks count as lost if two counts in a row find no task in any queue or worker. That is never certain: a worker
/// that stops during an alarm cannot publish its completions, and no count includes the tasks that the broker is still
/// dead-lettering to a full queue.
package final class LostTaskSearch {
  /// What the search has found out; each event is reported once.
  package enum Event {
    /// Tasks make no progress; with `isNextQueue`, a worker's `--then` has put them into the stalled queue.
    case stalled(Stall, isNextQueue: Bool)
    /// This number of the queue's consumers are not known to publish completions.
    ///
    /// They are other programs, or workers that get no control requests.
    case nonReportingConsumers(Int, queue: String)
    /// No task was found, but the tasks may be where no count shows them, so the wait continues.
    case inconclusive(BlindSpot)
    /// The search has failed with a permanent error, or twice in a row with a transient one.
    case failed(AMQPError)
  }

  /// A place in which tasks cannot be counted.
  package enum BlindSpot: Hashable {
    /// The unknown queues to which an exchange has routed tasks.
    case exchange
    /// The retries that this queue delays itself, because a worker uses `--retry-by broker`.
    case brokerRetries(queue: String)
    /// This queue can delay retries itself, and no worker says that it does not use `--retry-by broker`.
    case possibleBrokerRetries(queue: String)
    /// The due retries that the broker may hold for some minutes after an outage; see `HiddenRetries`.
    case hiddenRetries
  }

  /// The delays between the counts, from the last completion on.
  private static let initialBackoff: Backoff = Backoff(from: .seconds(6), to: .seconds(60))
  private static let emptyCountsUntilLost: Int = 2
  /// The number of counts that must find consumers without completions before these are reported.
  ///
  /// One count is not enough, because a worker that has just connected needs a moment to reply to control requests.
  private static let countsBeforeReportingConsumers: Int = 2

  private let options: Connection.Options
  /// The work queues of the tasks, each with the delay queues to which tasks were published.
  private var delayQueuesByWorkQueue: [String: Set<String>] = [:]
  /// The work queues that have the tasks only because of `--then`.
  private var nextQueues: Set<String> = []
  /// Whether tasks were published to a named exchange.
  private var usesExchange: Bool = false

  /// The counter of the count that waits for the replies of workers; the connections are closed between counts.
  private var counter: WorkloadCounter?
  private var backoff: Backoff = LostTaskSearch.initialBackoff
  /// When to call `advance(at:by:report:)`.
  private(set) var nextStepTime: Instant = .never
  /// The number of counts in a row that have found no task, with no completion between them.
  private var emptyCountStreak: Int = 0
  /// Whether the last count has failed, with no completion since.
  private var hasLastCountFailed: Bool = false
  /// The queues of which a worker has used `--retry-by broker`; its retries stay in the queue when the worker exits.
  private var queuesWithBrokerRetries: Set<String> = []
  /// When the broker was reached again after the last outage; `past` if there was none.
  var lastOutageEnd: Instant = .past

  /// For each queue, the number of counts that have found consumers that publish no completions.
  private var nonReportingCounts: [String: Int] = [:]
  /// The stall of each work queue in the last count.
  private var lastStalls: [String: Stall] = [:]
  private var reportedStalls: Set<Stall> = []
  private var reportedBlindSpots: Set<BlindSpot> = []
  private var hasReportedFailure: Bool = false

  init(options: Connection.Options) { self.options = options }

  var hasFoundTasksLost: Bool { emptyCountStreak >= Self.emptyCountsUntilLost }

  // MARK: Where to search

  /// Adds the queues of a published task.
  func add(_ task: PublishTask) {
    guard task.envelope.exchange.isEmpty else {
      usesExchange = true
      return
    }
    if delayQueuesByWorkQueue[task.queue] == nil { delayQueuesByWorkQueue[task.queue] = [] }
    if task.routingKey != task.queue { delayQueuesByWorkQueue[task.queue]?.insert(task.routingKey) }
  }

  /// Adds a queue in which a worker's `--then` has continued a task.
  func addNextQueue(_ queue: String) {
    let isValid = (1...ShortString.maxLength).contains(queue.utf8.count)
    guard isValid, delayQueuesByWorkQueue[queue] == nil else { return }
    delayQueuesByWorkQueue[queue] = []
    nextQueues.insert(queue)
  }

  /// The work queues of the tasks, with those of `--then` last.
  var workQueues: [String] {
    Set(delayQueuesByWorkQueue.keys).subtracting(nextQueues).sorted() + nextQueues.sorted()
  }

  var delays: [Duration] {
    Set(delayQueuesByWorkQueue.values.joined().compactMap { QueueFamily.Member(parsingName: $0).delay })
      .sorted()
  }

  func involvesQueues(otherThan queue: String) -> Bool {
    usesExchange || delayQueuesByWorkQueue.keys.contains { $0 != queue }
  }

  // MARK: Counting

  /// Forgets the counts so far and schedules the first count, because a completion has arrived or could have.
  func restart() {
    cancelCount()
    emptyCountStreak = 0
    hasLastCountFailed = false
    lastStalls.removeAll()
    backoff = Self.initialBackoff
    nextStepTime = .after(backoff.nextDelay())
  }

  /// Closes the connections of the count that is under way, if there is one.
  func cancelCount() { counter.take()?.close() }

  /// Begins or finishes a count at a broker, and blocks for its requests, but not beyond `deadline`.
  func advance(at address: Address, by deadline: Instant, report: (Event) -> Void) {
    do throws(AMQPError) {
      guard let counter else { return try beginCount(at: address, by: deadline) }
      let isEmpty = try finishCount(counter, report: report)
      emptyCountStreak = isEmpty ? emptyCountStreak + 1 : 0
      hasLastCountFailed = false
    } catch {
      emptyCountStreak = 0
      // A transient error can last for ever, as that of a broken registry does (`BrokenRegistryTests`).
      if !error.isTransient || hasLastCountFailed, !hasReportedFailure {
        hasReportedFailure = true
        report(.failed(error))
      }
      hasLastCountFailed = true
    }
    cancelCount()
    nextStepTime = .after(backoff.nextDelay())
  }

  private func beginCount(at address: Address, by deadline: Instant) throws(AMQPError) {
    var options = options
    options.deadline = deadline
    let delayQueues = delayQueuesByWorkQueue.sorted { $0.key < $1.key }
    let newCounter = try WorkloadCounter(
      on: .open(to: address, options: options),
      knownFamilies: delayQueues.map { QueueFamily(workQueue: $0.key, relatedNames: $0.value) }
    ) { registry in
      delayQueues.map { queue, names in
        QueueFamily(
          workQueue: queue, retryDelays: RetryPolicy().possibleDelays,
          registeredNames: names.union(registry.entries[queue] ?? []), now: 0
        ).filtered(byRoles: .work, .retry, .delay)
      }
    }
    counter = newCounter
    // A search that only follows the replies misses a retry that has returned to a worker since that worker's reply.
    if emptyCountStreak > 0 { try newCounter.searchForQueues() }
    nextStepTime = try newCounter.beginCount(replyTimeout: QueueWorkers.defaultReplyTimeout)
  }

  /// Reports what the count shows, and returns whether no pending task can be anywhere.
  private func finishCount(_ counter: WorkloadCounter, report: (Event) -> Void) throws(AMQPError) -> Bool {
    try counter.finishCount()
    if let refusal = counter.survey.refusal { throw refusal }
    // Completions that workers have published during an alarm arrive when the alarm is over.
    guard counter.survey.alarmReason == nil else { return false }
    for workload in counter.workloads { reportFindings(in: workload, report: report) }
    guard counter.workloads.allSatisfy(Self.isEmpty) else { return false }

    try counter.searchForQueues()
    guard counter.workloads.allSatisfy(Self.isEmpty) else { return false }
    if let searchError = counter.searchError { throw searchError }
    guard let blindSpot = try findBlindSpot(using: counter) else { return true }
    if reportedBlindSpots.insert(blindSpot).inserted { report(.inconclusive(blindSpot)) }
    return false
  }

  private static func isEmpty(_ workload: Workload) -> Bool {
    let hasPendingCompletions = workload.workers.contains { $0.pendingCompletionCount > 0 }
    return !workload.hasTasks && !hasPendingCompletions && workload.silentConsumerCounts.isEmpty
      && workload.countError == nil
  }

  private func findBlindSpot(using counter: WorkloadCounter) throws(AMQPError) -> BlindSpot? {
    if usesExchange { return .exchange }
    let hasDelayQueues = counter.workloads.flatMap(\.snapshots.related).contains { $0.member.delay != nil }
    let isOutageRecent = lastOutageEnd != .past && !(lastOutageEnd + HiddenRetries.maxDuration).hasPassed
    if hasDelayQueues, isOutageRecent { return .hiddenRetries }
    for workload in counter.workloads where !workload.snapshots.work.isMissing {
      let queue = workload.workQueue
      if queuesWithBrokerRetries.contains(queue) { return .brokerRetries(queue: queue) }
      guard workload.workers.isEmpty else { continue }
      if try counter.mayDelayRetries(in: queue) { return .possibleBrokerRetries(queue: queue) }
    }
    return nil
  }

  /// Reports a stall and consumers that publish no completions, and remembers workers with `--retry-by broker`.
  private func reportFindings(in workload: Workload, report: (Event) -> Void) {
    let queue = workload.workQueue
    if workload.hasBrokerRetries { queuesWithBrokerRetries.insert(queue) }
    let previousStall = lastStalls[queue]
    lastStalls[queue] = workload.stall
    if let stall = workload.stall, !stall.cause.mayBeMomentary || stall == previousStall {
      let isNew = reportedStalls.insert(stall).inserted
      if isNew { report(.stalled(stall, isNextQueue: nextQueues.contains(queue))) }
    }
    guard let consumerCount = workload.silentConsumerCounts[queue] else { return }
    nonReportingCounts[queue, default: 0] += 1
    if nonReportingCounts[queue] == Self.countsBeforeReportingConsumers {
      report(.nonReportingConsumers(consumerCount, queue: queue))
    }
  }
}
