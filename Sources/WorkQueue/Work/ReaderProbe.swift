internal import AMQP
internal import SystemSupport

/// What a drain knows about the readers of its queues, such as `workq peek`, whose tasks no count includes.
enum ReaderFinding: Equatable {
  /// The broker has yet to respond.
  case pending
  /// Another client has the `ReadingLock` of a queue.
  case reader
  /// Each queue was without a reader for a moment, or the broker refuses its lock.
  case noReader
  /// A reader has kept the lock of this queue for as long as readers wait for each other.
  case timedOut(queue: String)
}

/// How `ExitMonitor` learns of readers; `ReaderProbe` implements this over a connection, and unit tests without one.
protocol ReaderFinder: AnyObject {
  /// Begins or continues a search; call this in each pass until the result is `noReader` or `timedOut`.
  func advance() -> ReaderFinding
  /// Gives up the search that is under way, if there is one.
  func reset()
}

/// Waits for the readers of a worker's queues, by taking the `ReadingLock` of each queue for a moment; it never blocks.
///
/// The queues include the retry queues in which the worker may have retries, because a task that a reader holds does not
/// expire. The probe has a connection of its own, because RabbitMQ may refuse a lock by closing the connection.
final class ReaderProbe: ReaderFinder {
  /// The state that starts afresh with each search.
  private struct Search {
    /// The attempts for the queues whose locks the probe has not had yet; the first one is under way.
    var attempts: ArraySlice<ReadingLockAttempt>
    let startTime: Instant
    /// When to send the next request; `never` while a request awaits its response.
    var nextRequestTime: Instant = .past
    /// Whether another client has had the lock of the first attempt.
    var hasMetReader: Bool = false
    var hasReportedReader: Bool = false
  }

  /// The time until a lost connection is replaced.
  private static let reconnectDelay: Duration = .milliseconds(500)

  private let environment: WorkerEnvironment
  private let sourceBroker: SourceBroker
  private let settler: Settler
  private var search: Search?
  private(set) var connection: Connection?

  init(environment: WorkerEnvironment, sourceBroker: SourceBroker, settler: Settler) {
    self.environment = environment
    self.sourceBroker = sourceBroker
    self.settler = settler
  }

  private var timer: LoopTimer { environment.timer }

  func advance() -> ReaderFinding {
    var current: Search = search ?? makeSearch()
    do throws(AMQPError) {
      try sendRequestIfDue(for: &current)
      while let event = try connection?.nextEvent(within: .zero) {
        if case .queueResponse(_, let response) = event { record(response, for: &current) }
        try sendRequestIfDue(for: &current)
      }
    } catch {
      handleDisconnect(error, for: &current)
    }
    let finding: ReaderFinding = evaluate(&current)
    if finding == .pending || finding == .reader { search = current } else { reset() }
    return finding
  }

  func reset() {
    search = nil
    connection.take()?.close(within: .zero)
  }

  private func makeSearch() -> Search {
    let usedQueues: [String] =
      settler.retryCalendar.isEmpty ? [] : environment.queues.flatMap(\.usedRelatedQueues)
    // The work queues come last, because the tasks of the retry queues move there.
    let queues: [String] =
      usedQueues.filter(DelayQueue.isDelayQueueName).sorted() + environment.queues.map(\.name)
    return Search(attempts: queues.map(ReadingLockAttempt.init)[...], startTime: timer.turnTime)
  }

  /// Returns what a search has found so far, and reports a reader that stays.
  private func evaluate(_ search: inout Search) -> ReaderFinding {
    let isOverdue: Bool = timer.isDueOrSchedule(search.startTime + ReadingLock.timeout)
    guard let queue = search.attempts.first?.queue else {
      // The broker logs a warning if the worker exits before `connection.close-ok`.
      return connection == nil || isOverdue ? .noReader : .pending
    }
    guard search.hasMetReader else { return isOverdue ? .noReader : .pending }
    if !search.hasReportedReader, timer.isDueOrSchedule(search.startTime + ReadingLock.noticeDelay) {
      search.hasReportedReader = true
      environment.report(.awaitingReader(queue: queue))
    }
    return isOverdue ? .timedOut(queue: queue) : .reader
  }

  private func sendRequestIfDue(for search: inout Search) throws(AMQPError) {
    guard let attempt = search.attempts.first, timer.isDueOrSchedule(search.nextRequestTime) else { return }
    if connection == nil {
      guard let address = sourceBroker.address else { preconditionFailure("an idle worker is connected") }
      var options: Connection.Options = sourceBroker.furtherConnectionOptions(environment.connectionOptions)
      options.name += " lock"
      connection = try Connection(to: address, options: options)
    }
    guard let connection, connection.isOpen else { return }
    search.nextRequestTime = .never
    try connection.send(attempt.countRequest)
  }

  private func handleDisconnect(_ error: AMQPError, for search: inout Search) {
    connection = nil
    timer.setNeedsAnotherPass()
    // `connection.close-ok` is reported as a disconnect.
    guard !search.attempts.isEmpty else { return }
    if search.hasMetReader, error.isTransient, !error.isCausedByRequest {
      search.nextRequestTime = timer.turnTime + Self.reconnectDelay
    } else {
      record(.failure(error), for: &search)
    }
  }

  /// Schedules the next request after a response, or closes the connection after the last one.
  private func record(_ response: QueueResponse, for search: inout Search) {
    let index: Int = search.attempts.startIndex
    search.nextRequestTime = .past
    switch search.attempts[index].record(response) {
    case .unclear:
      return
    case .taken(let retryDelay):
      search.hasMetReader = true
      search.nextRequestTime = timer.turnTime + retryDelay
      return
    case .refused(let error):
      environment.connectionOptions.logVerbose(
        "cannot look for readers of '\(search.attempts[index].queue)': \(error.detail)")
    case .granted:
      // The due retries that a reader has just returned are on their way to the work queue.
      let isRetryQueue: Bool = search.attempts.count > environment.queues.count
      if isRetryQueue, search.hasMetReader {
        search.nextRequestTime = timer.turnTime + RetryCalendar.defaultGracePeriod
      }
    }
    search.attempts.removeFirst()
    search.hasMetReader = false
    if search.attempts.isEmpty { connection?.close(within: .zero) }
  }
}
