package import AMQP
internal import SystemSupport

/// A connection to the first of several brokers that accepts it, with fail-over and back-off after a failure.
///
/// Connecting does not block, except in `open()`. A pipelined log-in is sent together with the first messages. If it
/// fails, the log-in is repeated step by step, because some brokers do not support pipelining.
package struct ReconnectingConnection: ~Copyable {
  /// The broker at which the first attempt begins.
  package enum FirstBroker {
    case firstListed
    /// The broker that this process has reached last, if any, so that an unresponsive node cannot use up a deadline.
    case lastReached
  }

  let brokers: BrokerList
  let options: Connection.Options
  private let firstBroker: FirstBroker
  /// Whether the first attempt at each broker uses a pipelined log-in.
  private var pipelinesLogin: Bool
  /// How long to retry after a failure, or nil for no limit.
  var retryTimeout: Duration?
  /// The current connection, even if its log-in is not complete.
  package var connection: Connection?
  /// Whether the log-in of the current connection is pipelined.
  private var isPipelined: Bool = false
  var knownQueues: KnownQueues = KnownQueues()
  /// The created queues that are not on disk yet, or nil until the first queue is created.
  ///
  /// The guard outlives a lost connection, because the next connection would take these queues for old queues.
  private(set) var newQueues: NewQueueGuard?

  /// The addresses from the last refresh of `brokers`, which are tried round-robin.
  private(set) var addresses: [Address] = []
  /// The index of the current broker, modulo the number of addresses; each broker that fails advances it.
  private var brokerCursor: Int = 0
  /// The value of `brokerCursor` at the last success or back-off, from which each broker is tried once without a delay.
  private var roundStartCursor: Int = 0
  /// The brokers that have failed since `connect()` began the current attempt, in order, with their errors.
  private var connectErrors: [(address: Address, error: AMQPError)] = []
  private var attemptStartedAt: Instant = .now
  private var retries: RetrySchedule = RetrySchedule()

  package init(
    brokers: BrokerList, startingAt firstBroker: FirstBroker = .firstListed, options: Connection.Options,
    pipelinesLogin: Bool = false, retryTimeout: Duration?
  ) {
    self.brokers = brokers
    self.firstBroker = firstBroker
    self.options = options
    self.pipelinesLogin = pipelinesLogin
    self.retryTimeout = retryTimeout
  }

  /// The earliest time of the next attempt to connect.
  var nextAttemptAt: Instant { retries.nextAttemptAt }
  /// Whether there is a connection whose log-in is complete.
  var isOpen: Bool { connection?.isOpen == true }
  /// Whether messages may be published, which a pipelined log-in allows even before it is complete.
  var canPublish: Bool { connection != nil && (isPipelined || isOpen) }
  /// The broker's product and version, which is empty until `connection.start` has arrived.
  var serverVersion: String { connection?.serverVersion ?? "" }
  var brokerVersion: BrokerVersion? { connection?.brokerVersion }

  /// Returns whether there is another broker that has not failed since the last success.
  ///
  /// `failoverCount` is the number of brokers that the caller has left for a reason of its own, such as a single queue.
  func hasUntriedBroker(failoverCount: Int) -> Bool {
    let failedCount = max(brokerCursor - roundStartCursor, failoverCount)
    return failedCount + 1 < addresses.count
  }

  // MARK: Connecting

  /// Starts to connect if there is no connection and the next attempt is due.
  mutating func connectIfDue() throws(AMQPError) {
    if nextAttemptAt.hasPassed { try connect() }
  }

  /// Starts to connect if there is no connection.
  ///
  /// - Throws: The reason why no broker accepts the connection.
  mutating func connect() throws(AMQPError) {
    guard connection == nil else { return }
    let currentAddresses = brokers.refresh()
    if currentAddresses != addresses {
      addresses = currentAddresses
      brokerCursor = 0
      if firstBroker == .lastReached {
        brokerCursor = addresses.firstIndex { $0.location == brokers.lastReachedLocation } ?? 0
      }
      roundStartCursor = brokerCursor
    }
    connectErrors = []
    attemptStartedAt = .now
    retries.nextAttemptAt = .past
    try startAttempt(isPipelined: pipelinesLogin)
  }

  /// Connects if there is no connection, and blocks until a broker has accepted the log-in.
  package mutating func open() throws(AMQPError) -> Connection {
    try connect()
    while let connection {
      do throws(AMQPError) {
        try connection.waitUntilOpen()
        return connection
      } catch {
        try startNextAttempt(after: error)
      }
    }
    throw AMQPError(combining: connectErrors)
  }

  /// Starts to connect to the current broker, and moves on to the next broker as long as that fails at once.
  private mutating func startAttempt(isPipelined: Bool) throws(AMQPError) {
    connection = nil
    self.isPipelined = isPipelined
    while connectErrors.count < addresses.count {
      let address = addresses[brokerCursor % addresses.count]
      do throws(AMQPError) {
        connection = try Connection(to: address, options: options, isPipelined: self.isPipelined)
        return
      } catch {
        connectErrors.append((address, error))
      }
      brokerCursor += 1
      self.isPipelined = pipelinesLogin
    }
    throw AMQPError(combining: connectErrors)
  }

  /// Repeats a failed pipelined log-in step by step, and continues with the next broker after any other failed attempt.
  ///
  /// - Throws: The reason why no broker accepts the connection.
  mutating func startNextAttempt(after error: AMQPError) throws(AMQPError) {
    guard error.kind != .interrupted, let connection else { throw error }
    let hasOtherLogin = isPipelined && connection.selectOtherLogin(after: error)
    if hasOtherLogin { return try startAttempt(isPipelined: false) }
    // A log-in with refused credentials is not repeated, because directory services lock accounts after a few failures.
    if isPipelined, error.kind != .accessRefused, connection.isLoggingIn {
      // A broker whose `connection.tune` has lower limits than ours would make the next pipelined log-in fail, too.
      if error.kind == .unavailable { pipelinesLogin = false }
      try startAttempt(isPipelined: false)
      return
    }
    connectErrors.append((connection.address, error))
    brokerCursor += 1
    knownQueues.forgetAll()
    try startAttempt(isPipelined: pipelinesLogin)
  }

  /// Continues with the next attempt after a failed log-in, and reconnects after a queue request has ended the
  /// connection.
  ///
  /// - Throws: The error if the connection was lost in another way, or the reason why no broker accepts the connection.
  mutating func recover(from error: AMQPError) throws(AMQPError) {
    guard isOpen else {
      try startNextAttempt(after: error)
      return
    }
    guard let request = knownQueues.pendingRequest else { throw error }
    let requestError = error.with(operation: request.operation)
    guard [.unsupported, .unavailable].contains(error.kind) || error.mayBeCausedByName else {
      throw requestError
    }
    // The broker has refused the request by closing the whole connection. The setup continues after the next log-in, so
    // a failure must stay in the cache for longer than connecting may take.
    knownQueues.handleResponse(
      error: requestError, failureTimeToLive: options.connectTimeout + KnownQueues.shortTimeToLive)
    guard knownQueues.pendingRequest != nil || error.kind == .unavailable else { throw requestError }
    // Reconnect to the same broker. A failed attempt at another broker would empty the cache, and the request would be
    // repeated for ever.
    connection = nil
    try connect()
  }

  /// Returns the next event without blocking, and recovers from errors as `recover(from:)` does.
  mutating func nextEvent() throws(AMQPError) -> Event? {
    while true {
      do throws(AMQPError) {
        return try connection?.nextEvent(within: .zero)
      } catch {
        try recover(from: error)
      }
    }
  }

  /// Blocks until the connection needs attention, one of the descriptors is readable, or the deadline has passed.
  ///
  /// The deadline is ignored while a connection is being established, because the caller's work has to wait for that.
  func wait(for descriptors: [Int32], until deadline: Instant) {
    var loop = EventLoop()
    for descriptor in descriptors { loop.watch(descriptor) }
    loop.watch(connection)
    let connectionDeadline = connection?.nextDeadline ?? .never
    let isConnecting = connection != nil && !isOpen
    loop.wait(until: isConnecting ? connectionDeadline : min(deadline, connectionDeadline))
  }

  // MARK: Disconnecting

  /// Drops the connection after an error, and moves on to the next broker if the error is recoverable.
  ///
  /// The time `silence`, for which an open connection has not responded, counts towards `retryTimeout`, as the duration
  /// of a failed attempt to connect does.
  ///
  /// - Returns: The time until the next attempt, which is zero if a broker has not failed yet; nil if `retryTimeout` is
  ///   over.
  package mutating func handleDisconnect(
    _ error: AMQPError, unresponsiveFor silence: Duration = .zero
  ) -> Duration? {
    let shouldFailOver = connection != nil && error.kind.isRecoverable
    let outageStart: Instant = isOpen ? .after(.zero - silence) : attemptStartedAt
    retries.setDeadlineIfNeeded(timeout: retryTimeout, since: outageStart)
    dropConnection()
    retryImmediately()
    if shouldFailOver {
      brokerCursor += 1
      // Each broker gets one attempt, even if there is no time left for retries.
      if brokerCursor - roundStartCursor < addresses.count { return .zero }
    }
    return scheduleRetry()
  }

  /// Refreshes the list of brokers, and drops the connection if their addresses or credentials have changed.
  mutating func dropConnectionIfBrokersChanged() {
    if connection != nil, brokers.refresh() != addresses { dropConnection() }
  }

  /// Closes the socket without sending `connection.close`.
  mutating func dropConnection() {
    // The broker may have created a queue whose `queue.declare-ok` has not arrived.
    if case .declare(let queue, isPassive: false) = knownQueues.pendingRequest { guardNewQueue(queue.name) }
    connection = nil
    knownQueues.forgetAll()
  }

  // MARK: Back-off

  /// Records that the broker works, so that the next failure begins a new outage.
  ///
  /// The back-off and the retry timeout start afresh, and the brokers that have failed count as untried again.
  mutating func recordSuccess() {
    roundStartCursor = brokerCursor
    connectErrors = []
    retries = RetrySchedule()
  }

  /// Schedules the next attempt after a back-off delay, unless an attempt is scheduled.
  ///
  /// - Returns: The time until the next attempt, or nil if `retryTimeout` is over and `respectsTimeout` is true.
  mutating func scheduleRetry(respectsTimeout: Bool = true) -> Duration? {
    roundStartCursor = brokerCursor
    return retries.scheduleNextAttempt(respectsTimeout: respectsTimeout)
  }

  /// Makes the next attempt due at once.
  mutating func retryImmediately() { retries.nextAttemptAt = .now }

  /// Makes the next attempt due after `delay`, even if `retryTimeout` is over.
  mutating func retry(after delay: Duration) { retries.nextAttemptAt = .after(delay) }

  /// Brings the next attempt forward if it is due later than after `delay`.
  mutating func limitRetryDelay(to delay: Duration) {
    retries.nextAttemptAt = min(nextAttemptAt, .after(delay))
  }

  // MARK: Queues

  /// Begins the setup of a queue, and sends its first request.
  mutating func startQueueSetup(_ target: QueueSetup.Target) {
    knownQueues.beginSetup(of: target, serverVersion: serverVersion)
    sendPendingRequest()
  }

  /// Passes a response to the running setup, and sends the setup's next request if it has one.
  mutating func handleQueueResponse(_ response: QueueResponse) {
    let error: AMQPError? = if case .failure(let error) = response { error } else { nil }
    let queue = knownQueues.handleResponse(error: error)
    if let queue, queue.isNew { guardNewQueue(queue.name) }
    sendPendingRequest()
  }

  /// Returns whether a queue is so new that a crash of the broker would lose the queue with its confirmed messages.
  func isUnflushed(_ queue: String) -> Bool { newQueues?.isUnflushed(queue) == true }

  private mutating func guardNewQueue(_ name: String) {
    guard let connection else { return }
    if newQueues == nil { newQueues = NewQueueGuard() }
    newQueues?.add(name, createdOn: connection)
  }

  /// Sends the request of the running setup.
  ///
  /// If the request cannot be encoded, because the queue's name is too long, the setup gets that error as the response.
  mutating func sendPendingRequest() {
    while let request = knownQueues.pendingRequest {
      do throws(AMQPError) {
        try connection?.send(request)
        return
      } catch {
        knownQueues.handleResponse(error: error)
      }
    }
  }
}
