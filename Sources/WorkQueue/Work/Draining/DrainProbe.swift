internal import AMQP
internal import SystemSupport

/// How far a count of a drain's work queues and retry queues has got.
enum ProbeResult: Equatable {
  /// The broker has yet to respond.
  case pending
  /// Another client has the `ReadingLock` of a queue.
  case awaitingReader
  /// Each queue was counted at a moment without a reader, as far as the broker permits that.
  case counted([FamilySnapshot])
  /// The count has lasted for as long as readers wait for each other.
  case timedOut(DrainObstacle)
  /// The broker permits no further connection, so the search must be made in place of the worker's own connection.
  case refusedConnection
}

/// How a drain counts its queues; `DrainProbe` implements this over a connection, and unit tests without one.
protocol FamilyCounter: AnyObject {
  /// Begins a count that first finds out which retry queues exist; `isOffline` if the worker closes a connection for it.
  func beginSearch(isOffline: Bool)
  /// Begins another count of the queues that an earlier count has found.
  func beginRecount(of families: [QueueFamily])
  /// Continues the count; call this in each pass until the result is `counted` or `timedOut`.
  func advance() -> ProbeResult
  /// Gives up the count that is under way, if there is one, and begins to close the connection.
  func reset()
}

/// Carries out a `QueueDiscovery` and a `ReaderSearch` for a drain, as `WorkloadCounter` does for `wait`, but never blocks.
///
/// The probe has a connection of its own, and sends one request at a time, because RabbitMQ may refuse a request by closing
/// the connection. The probe skips what the broker refuses, and repeats whatever gets no answer.
final class DrainProbe: FamilyCounter {
  /// The steps of a count, in their order; a recount begins at `countingBetweenReaders`.
  private enum Step {
    case idle
    /// The probe must connect, to read the names of the retry queues from the registry.
    case needsRegistry
    case readingRegistry(QueueRegistry)
    case findingRetryQueues(QueueDiscovery)
    case countingBetweenReaders(ReaderSearch)
    case refusedConnection
  }

  /// The state of the step's next request.
  private enum Exchange {
    case due(at: Instant)
    case sent
  }

  /// How long the broker may take for one response, which leaves time for further tries.
  private static let responseTimeout: Duration = .seconds(10)
  /// The time until a request without an answer is repeated.
  private static let retryDelay: Duration = .milliseconds(500)

  private let environment: WorkerEnvironment
  private let sourceBroker: SourceBroker
  private var step: Step = .idle
  private var exchange: Exchange = .due(at: .past)
  /// When the current count began.
  private var startTime: Instant = .past
  /// What has last held up the current count.
  private var obstacle: DrainObstacle?
  private var hasReportedReader: Bool = false
  /// Whether the broker has accepted a connection since the search began.
  private var hasLoggedIn: Bool = false
  private var isOffline: Bool = false
  private(set) var connection: Connection?
  /// The registry that the last search has read, if it could.
  private(set) var registry: RegistryContents?

  init(environment: WorkerEnvironment, sourceBroker: SourceBroker) {
    self.environment = environment
    self.sourceBroker = sourceBroker
  }

  /// Whether the probe still has the place of the worker's connection, which the broker would therefore refuse.
  var hasPlaceOfWorker: Bool { isOffline && connection != nil }

  private var timer: LoopTimer { environment.timer }
  private var logVerbose: (String) -> Void { environment.connectionOptions.logVerbose }

  // MARK: Counts

  func beginSearch(isOffline: Bool) {
    self.isOffline = isOffline
    // The reader of the registry opens a connection, which the later steps take over.
    dropConnection()
    hasLoggedIn = false
    registry = nil
    beginCount(at: environment.connectionOptions.usesStreams ? .needsRegistry : makeDiscoveryStep())
  }

  func beginRecount(of families: [QueueFamily]) {
    beginCount(at: .countingBetweenReaders(ReaderSearch(families: families, logVerbose: logVerbose)))
  }

  private func beginCount(at firstStep: Step) {
    step = firstStep
    exchange = .due(at: .past)
    startTime = timer.turnTime
    obstacle = nil
    hasReportedReader = false
    timer.setNeedsAnotherPass()
  }

  func advance() -> ProbeResult {
    do throws(AMQPError) { try sendIfDue() } catch { handleFailure(error) }
    if case .refusedConnection = step { return .refusedConnection }
    var queueWithReader: String?
    if case .countingBetweenReaders(let search) = step {
      guard search.request != nil else {
        step = .idle
        return .counted(search.snapshots)
      }
      queueWithReader = search.queueWithReader
    }
    if timer.isDueOrSchedule(startTime + ReadingLock.timeout) {
      let silence = AMQPError(.timedOut, operation: "count the tasks", detail: "no answer in time")
      return .timedOut(obstacle ?? .noAnswer(silence))
    }
    guard let queueWithReader else { return .pending }
    if !hasReportedReader, timer.isDueOrSchedule(startTime + ReadingLock.noticeDelay) {
      hasReportedReader = true
      environment.report(.awaitingReader(queue: queueWithReader))
    }
    return .awaitingReader
  }

  func reset() {
    step = .idle
    // An open connection stays until `connection.close-ok`, because the broker would otherwise log a warning.
    connection?.close(within: .zero)
    if connection?.isOpen == false { connection = nil }
  }

  private func makeDiscoveryStep() -> Step {
    let options: Worker.Options = environment.options
    let families: [QueueFamily] = environment.queues.map {
      options.family(of: $0.name, registry: registry, usedQueues: $0.usedRelatedQueues)
    }
    return makeStep(for: QueueDiscovery(families: families.map { $0.filtered(byRoles: .retry) }))
  }

  /// Returns the step that continues a discovery, or the step that follows it.
  private func makeStep(for discovery: QueueDiscovery) -> Step {
    guard discovery.remainingNames.isEmpty else { return .findingRetryQueues(discovery) }
    let families: [QueueFamily] = discovery.families.map { family in
      let retryQueues: [QueueFamily.Member] = discovery.candidates(in: family).filter(discovery.wasFound)
      return QueueFamily(workQueue: family.workQueue, relatedNames: retryQueues.map(\.name))
    }
    return .countingBetweenReaders(ReaderSearch(families: families, logVerbose: logVerbose))
  }

  // MARK: Requests

  private func sendIfDue() throws(AMQPError) {
    guard case .due(let time) = exchange, timer.isDueOrSchedule(time) else { return }
    switch step {
    case .idle:
      assertionFailure("a count is advanced only after it has begun")
    case .refusedConnection:
      break
    case .needsRegistry:
      let reader = try QueueRegistry(at: brokerAddress, options: connectionOptions)
      connection = reader.connection
      step = .readingRegistry(reader)
      timer.setNeedsAnotherPass()
    case .readingRegistry(let reader):
      if timer.isDueOrSchedule(reader.idleDeadline) { try read(nil, with: reader) }
    case .findingRetryQueues(let discovery):
      try send(.declarePassive(discovery.remainingNames[0]))
    case .countingBetweenReaders(let search):
      if let request = search.request { try send(request) }
    }
    connection?.flush()
  }

  /// Sends a request once there is an open connection.
  private func send(_ request: QueueRequest) throws(AMQPError) {
    if connection == nil { connection = try Connection(to: brokerAddress, options: connectionOptions) }
    guard let connection, connection.isOpen else { return }
    exchange = .sent
    do throws(AMQPError) { try connection.send(request) } catch { record(.failure(error)) }
  }

  private var brokerAddress: Address {
    guard let address = sourceBroker.address else { preconditionFailure("an idle worker is connected") }
    return address
  }

  private var connectionOptions: Connection.Options {
    var options: Connection.Options = sourceBroker.furtherConnectionOptions(environment.connectionOptions)
    options.name += " count"
    options.rpcTimeout = min(options.rpcTimeout, Self.responseTimeout)
    return options
  }

  // MARK: Responses

  /// Handles the events that have arrived, and keeps the connection alive between counts; call this in each turn.
  func poll() {
    do throws(AMQPError) {
      while let event = try connection?.nextEvent(within: .zero) { try handle(event) }
    } catch {
      handleFailure(error)
    }
  }

  private func handle(_ event: Event) throws(AMQPError) {
    if event == .opened { hasLoggedIn = true }
    switch (step, event) {
    case (.idle, _):
      break
    case (.readingRegistry(let reader), _):
      try read(event, with: reader)
    case (_, .queueResponse(_, .failure(let error))) where [.timedOut, .unavailable].contains(error.kind):
      throw error
    case (_, .queueResponse(.declarePassiveUnlessLocked(let queue, _), .success(let status)))
    where status.mayBeFalselyEmpty && RelatedQueueNames.isRelatedQueue(queue):
      // A false zero would hide retries. For a work queue, `Drain` has counts of its own.
      scheduleRetry(
        after: AMQPError(.unavailable, operation: "inspect queue '\(queue)'", detail: "its leader is slow"))
    case (_, .queueResponse(_, let response)):
      record(response)
    default:
      break
    }
  }

  /// Passes an event to the reader of the registry, and ends that step when the reader is done or has failed.
  private func read(_ event: Event?, with reader: QueueRegistry) throws(AMQPError) {
    do throws(AMQPError) {
      try reader.handle(event)
    } catch  where reader.connection.isOpen {
      // A broken stream must not fail every drain. It may never respond, so its connection is of no further use.
      if error.kind == .timedOut { dropConnection() }
      return skipRegistry(after: error)
    }
    guard reader.isComplete else { return }
    try reader.connection.closeChannel()
    registry = reader.contentsIfAny
    step = makeDiscoveryStep()
    timer.setNeedsAnotherPass()
  }

  private func skipRegistry(after error: AMQPError) {
    logVerbose("cannot read the list of queues: \(error.detail)")
    step = makeDiscoveryStep()
    timer.setNeedsAnotherPass()
  }

  /// Passes the response to the sent request, or the broker's refusal, to the current step.
  private func record(_ response: QueueResponse) {
    var delay: Duration = .zero
    switch step {
    case .findingRetryQueues(var discovery):
      discovery.record(response, for: discovery.remainingNames[0])
      step = makeStep(for: discovery)
    case .countingBetweenReaders(var search):
      delay = search.record(response)
      if let queue = search.queueWithReader { obstacle = .reader(queue: queue) }
      step = .countingBetweenReaders(search)
    case .idle, .needsRegistry, .readingRegistry, .refusedConnection:
      assertionFailure("only a step with requests gets a response")
    }
    exchange = .due(at: timer.turnTime + delay)
    timer.setNeedsAnotherPass()
  }

  /// Gives up the connection after an error, and skips or repeats what the error has interrupted.
  private func handleFailure(_ error: AMQPError) {
    let isRefusedRequest: Bool = connection?.isOpen == true && error.isCausedByRequest
    dropConnection()
    switch (step, exchange) {
    case (.idle, _):
      // No count is under way; `connection.close-ok` is reported as an error, too.
      break
    // The broker has refused the first log-in of a search, as for an old password. After a log-in, the probe may know of
    // retries already, which a later refusal must not hide.
    case _ where !hasLoggedIn && error.kind == .accessRefused:
      logVerbose("cannot look for readers and retries: \(error.fullDescription)")
      // A search of no queues is complete at once.
      step = .countingBetweenReaders(ReaderSearch(families: [], logVerbose: logVerbose))
    // The broker has refused the first connection of a search, as at a limit on connections. An offline search tries again:
    // the place that the worker has given up becomes free with a delay, and another client may take it first.
    case _ where !hasLoggedIn && error.kind == .connectionRefused && !isOffline:
      logVerbose("closing the worker's connection, to look for readers and retries: \(error.fullDescription)")
      step = .refusedConnection
    // The broker has closed the connection to refuse the request that was sent (`UnencodableReply`, a broken stream).
    case (.readingRegistry, _) where isRefusedRequest:
      skipRegistry(after: error)
    case (_, .sent) where isRefusedRequest:
      record(.failure(error))
    // The connection is lost or silent, or a queue is unavailable.
    default:
      scheduleRetry(after: error)
    }
  }

  private func scheduleRetry(after error: AMQPError) {
    logVerbose("\(error.fullDescription); counting again")
    if case .readingRegistry = step { step = .needsRegistry }
    obstacle = .noAnswer(error)
    exchange = .due(at: timer.turnTime + Self.retryDelay)
    timer.setNeedsAnotherPass()
  }

  private func dropConnection() { connection.take()?.close(within: .zero) }
}
