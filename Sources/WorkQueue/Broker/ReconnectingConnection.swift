package import AMQP
internal import SystemSupport

/// A connection that is made again after it was lost, to the first broker that accepts it; connecting never blocks.
///
/// Pipelined, the log-in is sent together with the first messages. If this fails, it is repeated step by step, because
/// some brokers do not support pipelining.
package struct ReconnectingConnection: ~Copyable {
  let brokers: BrokerList
  let options: Connection.Options
  private var pipelinesLogin: Bool
  /// How long to try again after a failure; nil means no limit.
  var retryTimeout: Duration?
  /// The connection, even before the log-in is complete; nil without one.
  package var connection: Connection?
  private var isPipelined = false
  var knownQueues = KnownQueues()
  /// The queues that were created over this uplink and are not on disk yet; nil until the first queue is created.
  ///
  /// The guard outlives a lost connection, because the next connection would take the queues for old ones.
  private(set) var newQueues: NewQueueGuard?

  /// The addresses when they were last asked for; they are tried in a circle.
  private var addresses: [Address] = []
  /// Whose turn it is, and whose it was first since the last success: each broker that fails passes it on.
  private var (brokerCursor, roundStartCursor) = (0, 0)
  /// Why brokers have refused the present connection, in this order.
  private var connectErrors: [(address: Address, error: AMQPError)] = []
  private var attemptStartedAt = Instant.now
  private var retries = RetrySchedule()
  /// When to try again after a failure.
  var nextAttemptAt: Instant { retries.nextAttemptAt }

  package init(
    brokers: BrokerList, options: Connection.Options, pipelinesLogin: Bool = false, retryTimeout: Duration?
  ) {
    (self.brokers, self.options, self.pipelinesLogin, self.retryTimeout) = (
      brokers, options, pipelinesLogin, retryTimeout
    )
  }

  var isOpen: Bool { connection?.isOpen == true }
  /// Whether messages may be published; with a pipelined log-in, even before it is complete.
  var canPublish: Bool { connection != nil && (isPipelined || isOpen) }
  var serverVersion: String { connection?.serverVersion ?? "" }
  /// Whether there is a broker that has not failed since the last success, when this number was left for another reason.
  func hasUntriedBroker(failoverCount left: Int) -> Bool {
    max(brokerCursor - roundStartCursor, left) + 1 < addresses.count
  }

  // MARK: Connecting

  /// Starts to connect when it is time for the next attempt.
  mutating func connectIfDue() throws(AMQPError) { if nextAttemptAt.hasPassed { try connect() } }

  /// Starts to connect, unless it is connected.
  ///
  /// - Throws: why no broker accepts the connection.
  mutating func connect() throws(AMQPError) {
    guard connection == nil else { return }
    let present = brokers.refresh()
    if present != addresses { (addresses, brokerCursor, roundStartCursor) = (present, 0, 0) }
    (connectErrors, attemptStartedAt, retries.nextAttemptAt) = ([], .now, .past)
    try startAttempt(isPipelined: pipelinesLogin)
  }

  /// Connects, unless it is connected, and waits until a broker has accepted that.
  package mutating func open() throws(AMQPError) -> Connection {
    try connect()
    while let connection {
      do throws(AMQPError) {
        try connection.waitUntilOpen()
        return connection
      } catch { try startNextAttempt(after: error) }
    }
    throw AMQPError(combining: connectErrors)
  }

  /// Starts to connect to the next broker that has not refused it.
  private mutating func startAttempt(isPipelined: Bool) throws(AMQPError) {
    connection = nil
    self.isPipelined = isPipelined
    while connectErrors.count < addresses.count {
      let address = addresses[brokerCursor % addresses.count]
      do throws(AMQPError) {
        connection = try Connection(to: address, options: options, isPipelined: self.isPipelined)
        return
      } catch { connectErrors.append((address, error)) }
      (brokerCursor, self.isPipelined) = (brokerCursor + 1, pipelinesLogin)
    }
    throw AMQPError(combining: connectErrors)
  }

  /// Goes on after an attempt that failed: step by step if it was the log-in, or with the next broker.
  ///
  /// - Throws: why no broker accepts the connection.
  mutating func startNextAttempt(after error: AMQPError) throws(AMQPError) {
    guard error.kind != .interrupted, let connection else { throw error }
    // A refused log-in is not repeated: directories lock accounts.
    if isPipelined, error.kind != .accessRefused, connection.isLoggingIn {
      // A broker with lower limits will refuse the next one, too.
      if error.kind == .unavailable { pipelinesLogin = false }
      return try startAttempt(isPipelined: false)
    }
    connectErrors.append((connection.address, error))
    brokerCursor += 1
    knownQueues.forgetAll()
    try startAttempt(isPipelined: pipelinesLogin)
  }

  /// Goes on after an error: with the next broker if the log-in failed, or without a feature that this one lacks.
  ///
  /// - Throws: the error, if the connection was lost; why no broker accepts it.
  mutating func recover(from error: AMQPError) throws(AMQPError) {
    guard isOpen else { return try startNextAttempt(after: error) }
    guard let question = knownQueues.pendingRequest else { throw error }
    let error = AMQPError(error.kind, operation: question.operation, detail: error.detail)
    guard [.unsupported, .unavailable].contains(error.kind) else { throw error }
    // The broker does not only refuse the question: it closes the connection. The next question follows the log-in, and
    // the answer must outlast that.
    knownQueues.handleResponse(
      error: error, failureTimeToLive: options.connectTimeout + KnownQueues.shortTimeToLive)
    guard knownQueues.pendingRequest != nil || error.kind == .unavailable else { throw error }
    // It is still this broker's turn: another one that is unreachable would let the answer be forgotten.
    connection = nil
    try connect()
  }

  /// The next event that has arrived; a failed log-in goes on with the next broker.
  mutating func nextEvent() throws(AMQPError) -> Event? {
    while true {
      do throws(AMQPError) { return try connection?.nextEvent(within: .zero) } catch {
        try recover(from: error)
      }
    }
  }

  /// Waits for the connection, for a descriptor, or until there is something to do, at `next`.
  ///
  /// While a connection is being made, that has to wait.
  func wait(for descriptors: [Int32], until next: Instant) {
    var loop = EventLoop()
    for descriptor in descriptors { loop.watch(descriptor) }
    loop.watch(connection)
    let service = connection?.nextDeadline ?? .never
    loop.wait(until: connection == nil || isOpen ? min(next, service) : service)
  }

  /// Drops the connection; the next one begins with another broker if this one fails for now.
  ///
  /// `silence` is for how long an open connection has not answered: like an attempt that fails, it is a part of
  /// `retryTimeout`.
  ///
  /// - Returns: the time until the next attempt, zero with a broker that has not failed yet; nil when there is none.
  package mutating func handleDisconnect(_ error: AMQPError, unresponsiveFor silence: Duration = .zero)
    -> Duration?
  {
    let concernsBroker = connection != nil && error.kind.isRecoverable
    retries.setDeadlineIfNeeded(
      timeout: retryTimeout, since: isOpen ? .after(.zero - silence) : attemptStartedAt)
    dropConnection()
    retryImmediately()
    if concernsBroker {
      brokerCursor += 1
      if brokerCursor - roundStartCursor < addresses.count { return .zero }  // also without time for a retry
    }
    return scheduleRetry()
  }

  /// Drops the connection if there would be another one now: the brokers or the log-in have changed.
  mutating func dropConnectionIfBrokersChanged() {
    if connection != nil, brokers.refresh() != addresses { dropConnection() }
  }

  /// Drops the connection: only its socket is closed.
  mutating func dropConnection() {
    // The broker may have created a queue whose `queue.declare-ok` has not arrived.
    if case .declare(let queue, isPassive: false) = knownQueues.pendingRequest { guardNewQueue(queue.name) }
    connection = nil
    knownQueues.forgetAll()
  }

  // MARK: Attempts

  /// The broker does what it should: the next failure is a new one.
  mutating func recordSuccess() {
    // Those before it may accept the next connection.
    (roundStartCursor, connectErrors, retries) = (brokerCursor, [], RetrySchedule())
  }

  /// Delays the next attempt by back-off, unless it is delayed.
  ///
  /// - Returns: the time until then; nil when `retryTimeout` is over, and there is no next attempt.
  mutating func scheduleRetry(respectsTimeout isLimited: Bool = true) -> Duration? {
    roundStartCursor = brokerCursor
    return retries.scheduleNextAttempt(respectsTimeout: isLimited)
  }

  /// Does not wait for the next attempt.
  mutating func retryImmediately() { retries.nextAttemptAt = .now }

  // MARK: Queues

  mutating func startQueueSetup(_ target: QueueSetup.Target) {
    knownQueues.beginSetup(of: target, serverVersion: serverVersion)
    sendPendingRequest()
  }

  mutating func handleQueueResponse(_ answer: Result<Queue.Status, AMQPError>) {
    let refusal: AMQPError? = if case .failure(let error) = answer { error } else { nil }
    if let found = knownQueues.handleResponse(error: refusal), found.isNew { guardNewQueue(found.name) }
    sendPendingRequest()
  }

  /// Whether a queue is so new that a crash of the broker would lose the queue with its confirmed messages.
  func isUnflushed(_ queue: String) -> Bool { newQueues?.isUnflushed(queue) == true }

  private mutating func guardNewQueue(_ name: String) {
    guard let connection else { return }
    if newQueues == nil { newQueues = NewQueueGuard() }
    newQueues?.add(name, createdOn: connection)
  }

  /// Sends the question; a name that is too long is refused before.
  mutating func sendPendingRequest() {
    while let question = knownQueues.pendingRequest {
      do throws(AMQPError) {
        try connection?.send(question)
        return
      } catch { knownQueues.handleResponse(error: error) }
    }
  }
}

/// Attempts that are repeated after failures, less and less often, as long as there is time.
struct RetrySchedule {
  /// When the next one may be made.
  var nextAttemptAt = Instant.past
  /// When the last one is made.
  private(set) var deadline = Instant.never
  private var backoff = Backoff()

  /// There was a failure: the first one decides how long is tried again, nil for no limit.
  mutating func setDeadlineIfNeeded(timeout limit: Duration?, since start: Instant) {
    if deadline == .never, let limit { deadline = start + limit }
  }

  /// Delays the next attempt by back-off, unless it is delayed.
  ///
  /// - Returns: the time until then; nil when there is no time left.
  mutating func scheduleNextAttempt(respectsTimeout isLimited: Bool = true) -> Duration? {
    let end = isLimited ? deadline : .never
    guard !end.hasPassed else { return nil }
    // The last attempt is at the end, not long before it.
    if nextAttemptAt.hasPassed { nextAttemptAt = min(.after(backoff.nextDelay()), end) }
    return nextAttemptAt.remaining ?? .zero
  }
}

/// How long to wait before the next attempt: by default from half a second, doubled each time, to half a minute.
struct Backoff {
  private var baseDelay: Duration
  private let maxDelay: Duration

  init(from first: Duration = .milliseconds(500), to longest: Duration = .seconds(30)) {
    (baseDelay, self.maxDelay) = (first, longest)
  }

  /// The time before the next attempt.
  ///
  /// Random, from half of it to all of it, so that workers do not all reconnect at the same moment.
  mutating func nextDelay(jitter random: Double = .random(in: 0.5...1)) -> Duration {
    defer { baseDelay = min(baseDelay * 2, maxDelay) }
    return baseDelay * random
  }
}
