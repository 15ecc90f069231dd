package import AMQP
internal import SystemSupport

/// A connection that is made again after it was lost, to the first broker that accepts it; connecting never blocks.
///
/// Pipelined, the log-in is sent together with the first messages. If this fails, it is repeated step by step, because
/// some brokers do not support pipelining.
package struct Uplink: ~Copyable {
  let brokers: Brokers
  let options: Connection.Options
  private var pipelines: Bool
  /// How long to try again after a failure; nil means no limit.
  var retryFor: Duration?
  /// The connection, even before the log-in is complete; nil without one.
  package var connection: Connection?
  private var isPipelined = false
  var queues = KnownQueues()
  /// The queues that were created over this uplink and are not on disk yet; nil until the first queue is created.
  ///
  /// The guard outlives a lost connection, because the next connection would take the queues for old ones.
  private(set) var newQueues: NewQueueGuard?

  /// The addresses when they were last asked for; they are tried in a circle.
  private var addresses: [Address] = []
  /// Whose turn it is, and whose it was first since the last success: each broker that fails passes it on.
  private var (turn, firstTurn) = (0, 0)
  /// Why brokers have refused the present connection, in this order.
  private var refusals: [(address: Address, error: AMQPError)] = []
  private var attemptBegan = Instant.now
  private var retries = Retries()
  /// When to try again after a failure.
  var nextAttempt: Instant { retries.next }

  package init(
    _ brokers: Brokers, _ options: Connection.Options, pipelines: Bool = false, retryFor: Duration?
  ) {
    (self.brokers, self.options, self.pipelines, self.retryFor) = (brokers, options, pipelines, retryFor)
  }

  var isOpen: Bool { connection?.isOpen == true }
  /// Whether messages may be published; with a pipelined log-in, even before it is complete.
  var takesMessages: Bool { connection != nil && (isPipelined || isOpen) }
  var broker: String { connection?.broker ?? "" }
  /// Whether there is a broker that has not failed since the last success, when this number was left for another reason.
  func hasNextBroker(after left: Int) -> Bool { max(turn - firstTurn, left) + 1 < addresses.count }

  // MARK: Connecting

  /// Starts to connect when it is time for the next attempt.
  mutating func connectIfDue() throws(AMQPError) { if nextAttempt.hasPassed { try connect() } }

  /// Starts to connect, unless it is connected.
  ///
  /// - Throws: why no broker accepts the connection.
  mutating func connect() throws(AMQPError) {
    guard connection == nil else { return }
    let present = brokers.refresh()
    if present != addresses { (addresses, turn, firstTurn) = (present, 0, 0) }
    (refusals, attemptBegan, retries.next) = ([], .now, .past)
    try start(isPipelined: pipelines)
  }

  /// Connects, unless it is connected, and waits until a broker has accepted that.
  package mutating func open() throws(AMQPError) -> Connection {
    try connect()
    while let connection {
      do throws(AMQPError) {
        try connection.waitUntilOpen()
        return connection
      } catch { try tryNext(after: error) }
    }
    throw AMQPError(refusals)
  }

  /// Starts to connect to the next broker that has not refused it.
  private mutating func start(isPipelined: Bool) throws(AMQPError) {
    connection = nil
    self.isPipelined = isPipelined
    while refusals.count < addresses.count {
      let address = addresses[turn % addresses.count]
      do throws(AMQPError) {
        connection = try Connection(address, options, isPipelined: self.isPipelined)
        return
      } catch { refusals.append((address, error)) }
      (turn, self.isPipelined) = (turn + 1, pipelines)
    }
    throw AMQPError(refusals)
  }

  /// Goes on after an attempt that failed: step by step if it was the log-in, or with the next broker.
  ///
  /// - Throws: why no broker accepts the connection.
  mutating func tryNext(after error: AMQPError) throws(AMQPError) {
    guard error.kind != .interrupted, let connection else { throw error }
    // A refused log-in is not repeated: directories lock accounts.
    if isPipelined, error.kind != .accessRefused, connection.isLoggingIn {
      // A broker with lower limits will refuse the next one, too.
      if error.kind == .unavailable { pipelines = false }
      return try start(isPipelined: false)
    }
    refusals.append((connection.address, error))
    turn += 1
    queues.forgetAll()
    try start(isPipelined: pipelines)
  }

  /// Goes on after an error: with the next broker if the log-in failed, or without a feature that this one lacks.
  ///
  /// - Throws: the error, if the connection was lost; why no broker accepts it.
  mutating func recover(from error: AMQPError) throws(AMQPError) {
    guard isOpen else { return try tryNext(after: error) }
    guard let question = queues.pendingRequest else { throw error }
    let error = AMQPError(error.kind, question.operation, error.detail)
    guard [.unsupported, .unavailable].contains(error.kind) else { throw error }
    // The broker does not only refuse the question: it closes the connection. The next question follows the log-in, and
    // the answer must outlast that.
    queues.handleResponse(
      error: error, failureTimeToLive: options.connectTimeout + KnownQueues.shortTimeToLive)
    guard queues.pendingRequest != nil || error.kind == .unavailable else { throw error }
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
    let service = connection?.nextService ?? .never
    loop.wait(until: connection == nil || isOpen ? min(next, service) : service)
  }

  /// Drops the connection; the next one begins with another broker if this one fails for now.
  ///
  /// `silence` is for how long an open connection has not answered: like an attempt that fails, it is a part of
  /// `retryFor`.
  ///
  /// - Returns: the time until the next attempt, zero with a broker that has not failed yet; nil when there is none.
  package mutating func lose(_ error: AMQPError, after silence: Duration = .zero) -> Duration? {
    let concernsBroker = connection != nil && error.kind.isRecoverable
    retries.begin(for: retryFor, since: isOpen ? .after(.zero - silence) : attemptBegan)
    drop()
    retryAtOnce()
    if concernsBroker {
      turn += 1
      if turn - firstTurn < addresses.count { return .zero }  // also without time for a retry
    }
    return scheduleRetry()
  }

  /// Drops the connection if there would be another one now: the brokers or the log-in have changed.
  mutating func dropIfOutdated() { if connection != nil, brokers.refresh() != addresses { drop() } }

  /// Drops the connection: only its socket is closed.
  mutating func drop() {
    // The broker may have created a queue whose `queue.declare-ok` has not arrived.
    if case .declare(let queue, isPassive: false) = queues.pendingRequest { guardNewQueue(queue.name) }
    connection = nil
    queues.forgetAll()
  }

  // MARK: Attempts

  /// The broker does what it should: the next failure is a new one.
  mutating func succeeded() {
    // Those before it may accept the next connection.
    (firstTurn, refusals, retries) = (turn, [], Retries())
  }

  /// Delays the next attempt by back-off, unless it is delayed.
  ///
  /// - Returns: the time until then; nil when `retryFor` is over, and there is no next attempt.
  mutating func scheduleRetry(isLimited: Bool = true) -> Duration? {
    firstTurn = turn
    return retries.schedule(isLimited: isLimited)
  }

  /// Does not wait for the next attempt.
  mutating func retryAtOnce() { retries.next = .now }

  // MARK: Queues

  mutating func startQueueSetup(_ target: QueueSetup.Target) {
    queues.beginSetup(of: target, serverVersion: broker)
    sendPendingRequest()
  }

  mutating func handleQueueResponse(_ answer: Result<Queue.Status, AMQPError>) {
    let refusal: AMQPError? = if case .failure(let error) = answer { error } else { nil }
    if let found = queues.handleResponse(error: refusal), found.isNew { guardNewQueue(found.name) }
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
    while let question = queues.pendingRequest {
      do throws(AMQPError) {
        try connection?.send(question)
        return
      } catch { queues.handleResponse(error: error) }
    }
  }
}

/// Attempts that are repeated after failures, less and less often, as long as there is time.
struct Retries {
  /// When the next one may be made.
  var next = Instant.past
  /// When the last one is made.
  private(set) var end = Instant.never
  private var backoff = Backoff()

  /// There was a failure: the first one decides how long is tried again, nil for no limit.
  mutating func begin(for limit: Duration?, since start: Instant) {
    if end == .never, let limit { end = start + limit }
  }

  /// Delays the next attempt by back-off, unless it is delayed.
  ///
  /// - Returns: the time until then; nil when there is no time left.
  mutating func schedule(isLimited: Bool = true) -> Duration? {
    let end = isLimited ? end : .never
    guard !end.hasPassed else { return nil }
    // The last attempt is at the end, not long before it.
    if next.hasPassed { next = min(.after(backoff.delay()), end) }
    return next.remaining ?? .zero
  }
}

/// How long to wait before the next attempt: by default from half a second, doubled each time, to half a minute.
struct Backoff {
  private var next: Duration
  private let longest: Duration

  init(from first: Duration = .milliseconds(500), to longest: Duration = .seconds(30)) {
    (next, self.longest) = (first, longest)
  }

  /// The time before the next attempt.
  ///
  /// Random, from half of it to all of it, so that workers do not all reconnect at the same moment.
  mutating func delay(_ random: Double = .random(in: 0.5...1)) -> Duration {
    defer { next = min(next * 2, longest) }
    return next * random
  }
}
