internal import AMQP
internal import SystemSupport

/// Counts the tasks of some work queues, in the broker and in the workers, for `workq wait` and `LostTaskSearch`.
///
/// 1. A count has two steps, between which the owner can do other things. `beginCount(replyTimeout:)` reads the queues
///    and asks the workers, and `finishCount()` collects the replies.
/// 2. A count reads only the queues that are known to exist, so it can be repeated for hours without a line in the
///    broker's log. `searchForQueues()` finds the other queues, and makes the broker log each name that is missing.
/// 3. One count proves nothing. Tasks move between the steps, and no count includes a task that is being dead-lettered.
final class WorkloadCounter {
  /// Returns the families to search, given the contents of the registry.
  typealias FamilyResolver = (_ registry: RegistryContents) -> [QueueFamily]

  private let resolveFamilies: FamilyResolver
  private var connection: Connection
  private(set) var survey: WorkerSurvey
  /// The work queues, each with its related queues that existed at the last snapshot.
  private var knownFamilies: [QueueFamily]
  private var snapshotsByFamily: [FamilySnapshot] = []
  private var repliesByQueue: [String: [ControlReply]] = [:]
  private var seenWorkers: SeenWorkers = SeenWorkers()
  /// Why the last search may have missed queues: the registry cannot be read, or a queue in it may not be inspected.
  private(set) var searchError: AMQPError?
  /// The registry that the last search has read; without one, it has found only the queues whose names it has guessed.
  private(set) var lastRegistry: RegistryContents?
  /// The conversions that `searchForConversions()` has last found.
  private(set) var conversions: [UnfinishedConversion] = []

  /// Creates a counter on an open connection, and opens a second connection for the requests to workers.
  init(
    on connection: Connection, knownFamilies: [QueueFamily], resolveFamilies: @escaping FamilyResolver
  ) throws(AMQPError) {
    survey = WorkerSurvey(connection: try .open(to: connection.pinnedAddress, options: connection.options))
    self.connection = connection
    self.knownFamilies = knownFamilies
    self.resolveFamilies = resolveFamilies
  }

  /// The result of the last count and of the search after it, with one workload for each work queue.
  var workloads: [Workload] {
    let silentWorkerCounts = seenWorkers.silentCounts
    return snapshotsByFamily.map {
      Workload(snapshots: $0, repliesByQueue: repliesByQueue, silentWorkerCounts: silentWorkerCounts)
    }
  }

  /// The names of all queues that the next count reads.
  var knownQueues: Set<String> { Set(knownFamilies.flatMap(\.members).map(\.name)) }

  var hasRunningConversion: Bool { conversions.contains { $0.state == .running } }

  // MARK: Counting

  /// Reads the known queues, and sends a request to their workers.
  ///
  /// - Returns: When to call `finishCount()`, which is after `replyTimeout` unless the workers are many or far away.
  func beginCount(replyTimeout: Duration) throws(AMQPError) -> Instant {
    try readKnownQueues()

    // A related queue can have workers, too, such as one that sends an alert for each parked task.
    let consumedSnapshots = snapshotsByFamily.flatMap(\.all).filter {
      $0.member.role == .work || $0.hasConsumers
    }
    return try survey.ask(
      workersOf: Set(consumedSnapshots.map(\.member.name)).sorted(),
      consumerCount: consumedSnapshots.reduce(0) { $0 + Int($1.status?.consumerCount ?? 0) },
      usualTimeout: replyTimeout)
  }

  func readKnownQueues() throws(AMQPError) {
    // Verifying an empty queue takes a `basic.get`, which is left to the search.
    var reader = QueueStatusReader(
      families: knownFamilies, reportsAccessErrors: true, verifiesEmptyQueues: false)
    update(snapshotsByFamily: try reader.readFamilies(on: &connection))
  }

  /// Collects the replies of the workers.
  func finishCount() throws(AMQPError) {
    repliesByQueue = try survey.takeReplies()
    var missingWorkers = seenWorkers.record(repliesByQueue)
    // The broker logs each check, so a silent worker is checked again only when nothing else is left.
    if workloads.contains(where: \.hasTasks) { missingWorkers.subtract(seenWorkers.silentWorkers) }
    for name in missingWorkers.sorted() {
      seenWorkers.recordMissingWorker(controlQueue: name, isConnected: try checkExclusiveQueueExists(name))
    }
  }

  /// Returns whether another connection has this exclusive queue; false if the queue may not be inspected.
  private func checkExclusiveQueueExists(_ name: String) throws(AMQPError) -> Bool {
    do throws(AMQPError) {
      try connection.perform(.declarePassive(name))
      return false
    } catch  where error.kind == .locked || !error.isTransient {
      return error.kind == .locked
    }
  }

  private func update(snapshotsByFamily: [FamilySnapshot]) {
    self.snapshotsByFamily = snapshotsByFamily
    knownFamilies = snapshotsByFamily.map(\.family)
  }

  // MARK: Searching

  /// Reads the registry, and then all queues that may belong to the work queues.
  func searchForQueues() throws(AMQPError) {
    lastRegistry = try readRegistry()
    try readAllQueues()
  }

  /// Reads the registry, and then looks for the tasks that `declare --recreate` has put aside.
  func searchForConversions() throws(AMQPError) {
    lastRegistry = try readRegistry()
    let families: [QueueFamily] = resolveFamilies(lastRegistry ?? RegistryContents())
    conversions = try UnfinishedConversion.find(in: families, registry: lastRegistry, on: &connection)
    // A temporary queue that the user has named is counted like any work queue, so it hides no task once the lock is gone.
    let namedQueues: [String] = families.map(\.workQueue)
    conversions.removeAll {
      ($0.state == .interrupted || $0.isUnidentified) && namedQueues.contains($0.temporaryName)
    }
    for case .unreadable(let error) in conversions.map(\.state) { searchError = error }
  }

  /// Reads all queues that may belong to the work queues according to `lastRegistry`.
  func readAllQueues() throws(AMQPError) {
    let registry = lastRegistry ?? RegistryContents()
    var reader = QueueStatusReader(families: familiesToSearch(registry: registry), reportsAccessErrors: true)
    var permittedSnapshots = try reader.readFamilies(on: &connection)

    func isForbidden(_ snapshot: QueueSnapshot) -> Bool { snapshot.error?.kind == .accessRefused }
    for index in permittedSnapshots.indices {
      let forbidden = permittedSnapshots[index].related.first { isForbidden($0) && !$0.isRefusedGuess }
      searchError = searchError ?? forbidden?.error
      permittedSnapshots[index].related.removeAll(where: isForbidden)
    }
    update(snapshotsByFamily: permittedSnapshots)
  }

  /// Returns the families with the queues that the registry lists, that are known already, or that workers may use.
  private func familiesToSearch(registry: RegistryContents) -> [QueueFamily] {
    var extended = registry
    for family in knownFamilies {
      extended.entries[family.workQueue, default: []].formUnion(family.members.dropFirst().map(\.name))
    }
    let listedFamilies = resolveFamilies(registry)
    for family in listedFamilies {
      // The reader asks for the family's own retry queues only up to the first that is missing, which spares the log.
      let usualNames = family.retryQueuesByDelay.joined().map(\.name)
      let impliedNames = seenWorkers.impliedQueues[family.workQueue]?.subtracting(usualNames) ?? []
      extended.entries[family.workQueue, default: []].formUnion(impliedNames)
    }
    // The added names remain guesses.
    var families = resolveFamilies(extended)
    for (index, listed) in listedFamilies.enumerated() { families[index].knownNames = listed.knownNames }
    return families
  }

  /// Returns the content of the registry, or nil if the registry is missing, or if this sets `searchError`.
  private func readRegistry() throws(AMQPError) -> RegistryContents? {
    searchError = nil
    do throws(AMQPError) {
      return try QueueRegistry.read(at: connection.pinnedAddress, options: connection.options)
    } catch {
      guard error.kind != .interrupted, !connection.options.deadline.hasPassed else { throw error }
      // The broker refuses a consumer without a permission, whether or not the stream exists.
      if error.kind == .accessRefused, try isRegistryKnownToBeMissing() { return nil }
      searchError = error.with(operation: "read the list of queues")
      return nil
    }
  }

  private func isRegistryKnownToBeMissing() throws(AMQPError) -> Bool {
    do throws(AMQPError) {
      return try connection.status(ofQueue: QueueRegistry.streamName) == nil
    } catch  where error.kind == .accessRefused {
      return false
    }
  }

  /// Counts the known queues at moments without a reader such as `workq peek`, and waits up to `timeout` for each reader.
  ///
  /// - Returns: The search, which is complete unless it has a `queueWithReader`.
  func searchForReaders(timeout: Duration) throws(AMQPError) -> ReaderSearch {
    var search: ReaderSearch = ReaderSearch(
      families: knownFamilies, logVerbose: connection.options.logVerbose)
    var deadlines: [String: Instant] = [:]
    while let request = search.request {
      let delay: Duration = search.record(try ReadingLock.perform(request, on: &connection))
      keepAlive()
      guard let queue = search.queueWithReader else { continue }
      let deadline: Instant = deadlines[queue] ?? ReadingLock.deadline(after: timeout, on: connection)
      deadlines[queue] = deadline
      guard let remaining = deadline.remaining, remaining > .zero else { break }
      _ = try connection.nextEvent(within: min(delay, remaining))
    }
    return search
  }

  // MARK: The connections

  /// Returns whether a queue may delay retries itself, which a quorum queue can from RabbitMQ 4.3 on.
  ///
  /// The broker logs an error for each call.
  func mayDelayRetries(in queue: String) throws(AMQPError) -> Bool {
    guard connection.brokerVersion?.supportsDelayedRetry == true else {
      return false
    }
    // The type of a queue with a long name cannot be detected.
    let type = try connection.detectType(ofQueue: queue)
    return type == nil || type == .quorum
  }

  /// Sends the heartbeats that are due; the owner calls this while it waits.
  func keepAlive() {
    connection.keepAlive()
    survey.connection.keepAlive()
  }

  func close() {
    survey.connection.close()
    connection.close()
  }
}
