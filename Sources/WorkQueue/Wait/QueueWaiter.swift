package import AMQP
internal import SystemSupport

/// Waits until no task of some work queues is waiting, running or scheduled (`workq wait`).
///
/// The waiter counts the tasks with a `WorkloadCounter`, about twice a second, until an `IdleDetector` is content. It
/// also makes sure that no reader such as `workq peek` has hidden tasks from these counts. It reconnects for as long as
/// necessary once the first count has succeeded.
package final class QueueWaiter {
  /// What the waiter reports; all events but `counted` and `outage` are reported once.
  package enum Event {
    case counted([Workload])
    case outage(OutageEvent)
    case stalled(Stall)
    /// Tasks are left, and this doubt will remain when they have ended, unless it goes away.
    case doubt(WaitDoubt)
    /// A queue cannot be counted at present, so the waiter keeps waiting.
    case uncountable(AMQPError)
    /// An alarm with this reason holds up the replies of workers, so the waiter keeps waiting.
    case alarm(reason: String)
    /// No count shows a task, but the broker may hold due retries for this much longer, so the waiter keeps waiting.
    case hiddenRetries(Duration)
    /// No count shows a task, but a reader has the lock of this queue, so the waiter keeps waiting.
    case reader(queue: String)
    /// A worker of this queue uses `--retry-by broker`, whose retries no count includes.
    case brokerRetries(queue: String)
    /// A conversion is running, so the waiter keeps waiting, or is unidentified, so the waiter ignores it.
    case conversion(UnfinishedConversion)
  }

  package enum ExitReason {
    /// No count shows a task, but tasks may be left if there are doubts.
    ///
    /// Without a `registry`, retries with an unusual delay may be left, too.
    case idle(doubts: [WaitDoubt], registry: RegistryContents?)
    case timedOut
    case stopped(signal: Int32)
    /// These work queues do not exist; `conversions` are those that may have deleted one of the queues, and have ended.
    case missingQueues([String], conversions: [UnfinishedConversion])
  }

  /// How long a count waits for the replies of workers, which is also the time between two counts.
  private static let replyTimeout: Duration = .milliseconds(420)
  /// How long a stall must last before it is reported, because workers come and go.
  private static let minStallDuration: Duration = .seconds(3)
  /// The pauses between counts that make the broker log something, as an alarm or an unavailable queue does.
  private static let initialSlowdown: Backoff = Backoff(from: .seconds(1), to: .seconds(10))
  /// The delays between the searches while tasks are left, which only complete the figures that the user sees.
  private static let initialSearchBackoff: Backoff = Backoff(from: .seconds(10), to: .seconds(3600))
  private static let keepAliveInterval: Duration = .milliseconds(500)
  /// After this many errors in a row that a name may have caused, the first count is not expected to succeed any more.
  private static let maxNameErrorCount: Int = 3

  private let workQueues: [String]
  private let resolveFamilies: WorkloadCounter.FamilyResolver
  private let deadline: Instant
  private let report: (Event) -> Void
  private var connector: ReconnectingConnection
  private var outage: Outage = Outage()
  private var consecutiveNameErrorCount: Int = 0
  /// The counter on the current connection, if there is one.
  private var counter: WorkloadCounter?
  private var detector: IdleDetector = IdleDetector()
  /// Nil if the wait may end although the broker may hold due retries.
  private var hiddenRetries: HiddenRetries?
  private let awaitsReaders: Bool
  /// The queue whose reader keeps the wait from ending, if there is one.
  package private(set) var queueWithReader: String?
  private var slowdown: Backoff = QueueWaiter.initialSlowdown
  private var searchBackoff: Backoff = QueueWaiter.initialSearchBackoff
  private var nextSearchTime: Instant = .past
  /// The queues that workers have named, and that have made a search due.
  private var soughtQueues: Set<String> = []
  /// The result of the last complete count, which is empty before the first.
  package private(set) var workloads: [Workload] = []

  private var stalledSince: [Stall: Instant] = [:]
  /// The events that were reported, each by a text that equal events share.
  private var reportedKeys: Set<String> = []

  /// Creates a waiter that gives up at the deadline of `options`.
  ///
  /// With `awaitsHiddenTasks`, the waiter also waits for readers, and for the retries that a broker hides after an outage.
  /// `resolveFamilies` returns the family of each work queue, given the related queues that the registry lists.
  package init(
    workQueues: [String], brokers: BrokerList, options: Connection.Options, awaitsHiddenTasks: Bool,
    resolveFamilies: @escaping (_ registry: RegistryContents) -> [QueueFamily],
    report: @escaping (Event) -> Void
  ) {
    self.workQueues = workQueues
    self.resolveFamilies = resolveFamilies
    deadline = options.deadline
    self.report = report
    hiddenRetries = awaitsHiddenTasks ? HiddenRetries() : nil
    awaitsReaders = awaitsHiddenTasks
    connector = ReconnectingConnection(brokers: brokers, options: options, retryTimeout: .zero)
  }

  /// Why nothing can be counted at the moment, if that is so.
  package var outageError: AMQPError? { outage.lastError }

  /// Waits until the queues are idle, the deadline has passed, or a signal that the caller catches has arrived.
  ///
  /// - Throws: Why no broker has responded to the first count, or a later permanent error.
  package func run() throws(AMQPError) -> ExitReason {
    defer { counter?.close() }
    while true {
      if let signal = Signals.stopSignal { return .stopped(signal: signal) }
      if deadline.hasPassed { return .timedOut }
      do throws(AMQPError) {
        if let reason = try countOnce() { return reason }
      } catch {
        try handleDisconnect(error)
      }
    }
  }

  /// Drops the connections after an error, and waits until the next attempt is due.
  private func handleDisconnect(_ error: AMQPError) throws(AMQPError) {
    counter = nil
    guard Signals.stopSignal == nil, !deadline.hasPassed else { return }
    let retryDelay = connector.handleDisconnect(error)
    guard error.isTransient, let retryDelay else { throw error }
    consecutiveNameErrorCount = error.mayBeCausedByName ? consecutiveNameErrorCount + 1 : 0
    // A complete count has shown that the names work, so that a later error of this kind can pass.
    if workloads.isEmpty, consecutiveNameErrorCount >= Self.maxNameErrorCount { throw error }
    detector = IdleDetector()
    stalledSince = [:]
    if let event = outage.recordFailure(error, retryDelay: retryDelay) { report(.outage(event)) }
    if outage.isBrokerUnreachable { hiddenRetries?.recordOutage() }
    _ = sleep(until: outage.nextAttemptAt)
  }

  /// Waits while the connections send heartbeats, and returns false if a signal or the deadline has come first.
  private func sleep(until time: Instant) -> Bool {
    while Signals.stopSignal == nil, !deadline.hasPassed {
      if time.hasPassed { return true }
      EventLoop.wait(
        for: [Interruption.connectDescriptor], until: min(time, deadline, .after(Self.keepAliveInterval)))
      counter?.keepAlive()
    }
    return false
  }

  // MARK: Counting

  /// Makes one count, and returns the reason to exit if that count has ended the wait.
  private func countOnce() throws(AMQPError) -> ExitReason? {
    let counter = if let counter { counter } else { try connect() }
    let replyDeadline = try counter.beginCount(replyTimeout: Self.replyTimeout)
    let requestTime = Instant.now
    recordSuccess()
    let workQueueSnapshots = counter.workloads.map(\.snapshots.work)
    if let error = workQueueSnapshots.compactMap(\.error).first(where: { !$0.isTransient }) { throw error }
    if workQueueSnapshots.contains(where: \.isMissing), let reason = try checkMissingQueues(of: counter) {
      return reason
    }

    guard sleep(until: replyDeadline) else { return nil }
    try counter.finishCount()
    hiddenRetries?.record(counter.workloads, at: requestTime)
    let verdict = try evaluateCount(of: counter, at: requestTime)
    workloads = counter.workloads
    report(.counted(workloads))
    for workload in workloads where workload.hasBrokerRetries {
      reportOnce(.brokerRetries(queue: workload.workQueue), key: "retries \(workload.workQueue)")
    }
    if awaitsReaders { try checkReaders(with: counter, afterCountAt: requestTime, verdict: verdict) }
    if verdict == .idle, detector.isConfirmingIdle {
      return .idle(doubts: detector.doubts, registry: counter.lastRegistry)
    }
    reportObstacles(alarmReason: counter.survey.alarmReason, mayLackReplies: counter.survey.mayLackReplies)
    slowDownIfCountsAreLogged(by: counter)
    return nil
  }

  /// Looks for readers at both ends of a series of empty counts, and abandons the series if one may have hidden tasks.
  ///
  /// The first look lets the later counts follow the tasks that a reader has just returned. The second look is for a
  /// reader that has begun since, and hides parked tasks.
  private func checkReaders(
    with counter: WorkloadCounter, afterCountAt time: Instant, verdict: IdleDetector.Verdict
  ) throws(AMQPError) {
    if queueWithReader != nil {
      try searchForReaders(with: counter, timeout: .zero)
      return
    }
    guard verdict == .idle || detector.seriesStartTime == time else { return }
    guard try excludeReaders(with: counter) else { return detector.abandonSeries() }
    // The look may have waited for a reader, so only the time of one count before its end is part of the series.
    detector.postponeSeries(to: .after(.zero - Self.replyTimeout))
  }

  /// Counts the queues between their readers, and records and reports a reader that outlasts `timeout`.
  @discardableResult
  private func searchForReaders(with counter: WorkloadCounter, timeout: Duration) throws(AMQPError)
    -> ReaderSearch
  {
    let search: ReaderSearch = try counter.searchForReaders(timeout: timeout)
    queueWithReader = search.queueWithReader
    if let queueWithReader { reportOnce(.reader(queue: queueWithReader), key: "reader \(queueWithReader)") }
    return search
  }

  /// Returns whether no reader has hidden tasks from the last count.
  private func excludeReaders(with counter: WorkloadCounter) throws(AMQPError) -> Bool {
    let search: ReaderSearch = try searchForReaders(with: counter, timeout: ReadingLock.noticeDelay)
    guard search.queueWithReader == nil else { return false }
    let emptyQueues: [QueueFamily.Member] =
      workloads.flatMap(\.snapshots.all).filter { $0.status?.readyCount == 0 }.map(\.member)
    return !search.snapshots.flatMap(\.all).contains {
      emptyQueues.contains($0.member) && ($0.status?.readyCount ?? 0) > 0
    }
  }

  /// Returns the reason to exit, unless each missing work queue is being recreated, or is back already.
  private func checkMissingQueues(of counter: WorkloadCounter) throws(AMQPError) -> ExitReason? {
    try searchForConversions(with: counter)
    try counter.readKnownQueues()
    let changingQueues: [String] = counter.conversions.filter { $0.state == .running }.map(\.queue)
    let missingQueues: [String] = counter.workloads.filter(\.snapshots.work.isMissing).map(\.workQueue)
      .filter { !changingQueues.contains($0) }
    guard !missingQueues.isEmpty else { return nil }
    let conversions = counter.conversions.filter {
      missingQueues.contains($0.queue) && !$0.isUnidentified
    }
    return .missingQueues(missingQueues, conversions: conversions)
  }

  private func searchForConversions(with counter: WorkloadCounter) throws(AMQPError) {
    try counter.searchForConversions()
    for conversion in counter.conversions where conversion.state == .running || conversion.isUnidentified {
      reportOnce(.conversion(conversion), key: "conversion \(conversion.isUnidentified) \(conversion.queue)")
    }
  }

  private func connect() throws(AMQPError) -> WorkloadCounter {
    // The queues that were found stay known, because the registry may be unavailable for a while after a restart.
    let knownFamilies =
      workloads.isEmpty
      ? workQueues.map { QueueFamily(workQueue: $0, relatedNames: []) } : workloads.map(\.snapshots.family)
    let newCounter = try WorkloadCounter(
      on: connector.open(), knownFamilies: knownFamilies, resolveFamilies: resolveFamilies)
    counter = newCounter
    nextSearchTime = .past
    return newCounter
  }

  private func recordSuccess() {
    // The counter may replace its connection, and a second reference would keep the replaced connection open.
    connector.connection = nil
    connector.recordSuccess()
    connector.retryTimeout = nil
    if let event = outage.recordSuccess() { report(.outage(event)) }
  }

  /// Has the detector judge the last count, with a search if one is due or needed.
  private func evaluateCount(
    of counter: WorkloadCounter, at time: Instant
  ) throws(AMQPError) -> IdleDetector.Verdict {
    // A failed task may have created a retry queue or the failed queue, and the next search may be an hour away.
    let usedQueues = Set(counter.workloads.flatMap(\.workers).flatMap(\.usedRelatedQueues))
    let newQueues = usedQueues.subtracting(counter.knownQueues).subtracting(soughtQueues)
    if !newQueues.isEmpty { nextSearchTime = .past }
    soughtQueues.formUnion(newQueues)
    let verdict = detector.evaluate(makeCount(of: counter, at: time, isSearch: false))
    guard verdict == .needsSearch || nextSearchTime.hasPassed || counter.hasRunningConversion else {
      return verdict
    }
    try searchForConversions(with: counter)
    // The `basic.get` that verifies an empty queue could take a task that the conversion is about to count.
    if !counter.hasRunningConversion { try counter.readAllQueues() }
    // An outage may begin before the next count has read the retry queues that the search has found.
    hiddenRetries?.record(counter.workloads, at: time)
    if nextSearchTime.hasPassed { nextSearchTime = .after(searchBackoff.nextDelay()) }
    return detector.evaluate(makeCount(of: counter, at: time, isSearch: true))
  }

  private func makeCount(of counter: WorkloadCounter, at time: Instant, isSearch: Bool) -> IdleDetector.Count
  {
    IdleDetector.Count(
      time: time, workloads: counter.workloads, queues: counter.knownQueues, isSearch: isSearch,
      searchError: counter.searchError, refusal: counter.survey.refusal,
      hasAlarm: counter.survey.alarmReason != nil, mayLackReplies: counter.survey.mayLackReplies,
      mayHideTasks: queueWithReader != nil || time < hiddenRetries?.endTime ?? .past,
      conversions: counter.conversions)
  }

  /// Pauses if each count needs a new connection or meets an error, unless the end is near.
  private func slowDownIfCountsAreLogged(by counter: WorkloadCounter) {
    let isLogged =
      counter.survey.alarmReason != nil || counter.hasRunningConversion || queueWithReader != nil
      || workloads.contains { $0.countError != nil }
    guard isLogged else {
      slowdown = Self.initialSlowdown
      return
    }
    if !detector.isConfirmingIdle { _ = sleep(until: .after(slowdown.nextDelay())) }
  }

  // MARK: Reports

  private func reportOnce(_ event: Event, key: String) {
    if reportedKeys.insert(key).inserted { report(event) }
  }

  /// Reports what keeps the wait from ending, and the doubts that will remain at its end.
  private func reportObstacles(alarmReason: String?, mayLackReplies: Bool) {
    let stalls = workloads.compactMap(\.stall)
    stalledSince = stalledSince.filter { stalls.contains($0.key) }
    for stall in stalls {
      let since = stalledSince[stall] ?? .now
      stalledSince[stall] = since
      guard (since + Self.minStallDuration).hasPassed else { continue }
      reportOnce(.stalled(stall), key: "\(stall.cause) \(stall.queue)")
    }
    for error in workloads.compactMap(\.countError) { reportOnce(.uncountable(error), key: error.operation) }

    guard workloads.contains(where: \.hasTasks) else {
      let hasSilentConsumers = workloads.contains { !$0.silentConsumerCounts.isEmpty }
      if let alarmReason, mayLackReplies || hasSilentConsumers {
        reportOnce(.alarm(reason: alarmReason), key: "alarm")
      }
      if let endTime = hiddenRetries?.endTime, !endTime.hasPassed {
        reportOnce(.hiddenRetries(endTime - .now), key: "hidden retries \(endTime)")
      }
      // Without tasks, the wait is about to end, and its last message names the doubts.
      return
    }
    for doubt in detector.doubts {
      switch doubt {
      case .silentConsumers(_, let queue): reportOnce(.doubt(doubt), key: "silence \(queue)")
      case .unreadable(let error): reportOnce(.doubt(doubt), key: error.operation)
      case .interruptedConversion(let conversion): reportOnce(.doubt(doubt), key: conversion.temporaryName)
      }
    }
  }
}
