package import AMQP
internal import SystemSupport

/// Publishes a task, unless any machine has published the same task within the period of `--once-per`.
///
/// 1. Check for the `DeduplicationToken`, and skip the task if the token exists.
/// 2. Take the lock. While another publisher has the lock, pause and go back to step 1.
/// 3. Check for the token again, because the last owner of the lock may have published it.
/// 4. Publish the task.
/// 5. Publish the token.
///
/// All steps use one connection, and the broker releases the lock when that connection ends. A publisher that has lost
/// the lock therefore cannot publish. A publisher that dies between steps 4 and 5 leaves no token, and the next
/// publisher publishes the task again, so there may be two tasks but never none (`OnceTests`).
package struct OncePublisher: ~Copyable {
  /// What has become of the task.
  package enum PublishResult: Equatable, Sendable {
    /// The task was published.
    ///
    /// If there is a `tokenError`, the token could not be published, so other machines may publish the task, too.
    case published(tokenError: String?)
    /// The task was published before, as the token in this queue shows.
    case skipped(tokenQueue: String)
    /// The broker has refused the task.
    case failed(AMQPError)
    /// The user may not declare the token's queue or the lock, so the task was not sent.
    case forbidden(AMQPError)
  }

  /// What to do after an error.
  enum Recovery: Equatable {
    /// Repeat the steps with the queues of the next pair.
    case tryNextPair
    /// Repeat the steps from the first pair, as long as there is time for retries.
    case restart
    case fail

    /// Chooses the recovery from an error.
    ///
    /// A task that may have been sent is sent again only if `isRetryEnabled`, which means that the user has asked for
    /// it.
    init(after error: AMQPError, ownsLock: Bool, pair: Int, isRetryEnabled: Bool) {
      let isErrorOfPair = !ownsLock && error.isTransientAfterLogin && error.kind != .connectionLost
      if isErrorOfPair, pair < DeduplicationToken.pairNumbers.upperBound {
        self = .tryNextPair
        return
      }
      let mayRestart = isRetryEnabled || (!ownsLock && !isErrorOfPair)
      self = error.kind.isRecoverable && mayRestart ? .restart : .fail
    }
  }

  private enum LockResult {
    case acquired
    /// The token exists, so nothing is to be published.
    case alreadyPublished
  }

  /// The longest heartbeat interval; within twice this time, the broker notices that the owner of the lock is frozen.
  private static let maxHeartbeat: Duration = .seconds(10)
  /// The longest wait for the response to a `queue.declare` of the token's queue or the lock.
  private static let maxRPCTimeout: Duration = .seconds(10)
  /// How long to wait for another publisher to release the lock.
  ///
  /// The wait needs a limit, because in a cluster of RabbitMQ 4.3 a lock outlives the node of its owner.
  private static let lockTimeout: Duration = .seconds(60)
  /// The minimum time for which a lost connection is made again, as long as the task has not been sent.
  private static let minRetryTimeout: Duration = .seconds(10)

  private let token: DeduplicationToken
  private var outbox: Outbox<PublishTask>
  private var logVerbose: (String) -> Void { outbox.options.connectionOptions.logVerbose }

  init(_ options: OutboxOptions, token: DeduplicationToken, report: @escaping (OutboxEvent) -> Void) {
    self.token = token
    // Heartbeats are always on, because otherwise a frozen owner would keep the lock.
    func addressesWithHeartbeats() -> [Address] {
      options.brokers.refresh().map { address in
        var address = address
        let configured = address.heartbeat ?? options.connectionOptions.heartbeat
        address.heartbeat = configured > .zero ? min(configured, Self.maxHeartbeat) : Self.maxHeartbeat
        return address
      }
    }
    var outboxOptions = options
    outboxOptions.brokers = BrokerList([], reload: addressesWithHeartbeats)
    outboxOptions.connectionOptions.rpcTimeout = min(options.connectionOptions.rpcTimeout, Self.maxRPCTimeout)
    outbox = Outbox(outboxOptions, report: report)
  }

  /// Performs the steps, and repeats them after errors as `Recovery` decides.
  ///
  /// - Throws: The error because of which the task is not known to be published.
  mutating func publish(_ task: PublishTask) throws(AMQPError) -> PublishResult {
    let retryTimeout = outbox.options.retryTimeout
    var pair = DeduplicationToken.pairNumbers.lowerBound
    while true {
      var hasLoggedIn = false
      var ownsLock = false
      do throws(AMQPError) {
        let connection = try outbox.openConnection()
        hasLoggedIn = true
        outbox.report(.connected(serverVersion: connection.serverVersion, address: connection.address))
        defer { connection.close() }
        let lock = try acquireLockUnlessPublished(pair: pair, on: connection)
        guard lock == .acquired else { return .skipped(tokenQueue: token.tokenQueue(pair: pair).name) }
        ownsLock = true
        if let error = try publishAndWaitForConfirm(task, on: connection) { return .failed(error) }
        let tokenError = publishToken(pair: pair, for: task, on: connection)
        return .published(tokenError: tokenError?.detail)
      } catch {
        let recovery = Recovery(
          after: error, ownsLock: ownsLock, pair: pair, isRetryEnabled: retryTimeout != .zero)
        // A task that was sent during an alarm arrives when the alarm ends, so a retry would duplicate it.
        let wasSentInAlarm = ownsLock && error.kind == .timedOut && outbox.isBlocked
        let isForbidden = error.kind == .accessRefused && hasLoggedIn && !ownsLock
        guard recovery != .fail, !wasSentInAlarm else { throw error }
        // A broker that has accepted the log-in and has not been sent the task is retried even without `--retry-for`.
        let minTimeout = !ownsLock && error.isTransientAfterLogin ? Self.minRetryTimeout : .zero
        outbox.setReconnectTimeout(retryTimeout.map { max($0, minTimeout) })
        // This moves on to the next broker, if there is one, which may reach a queue that this broker cannot reach.
        let retryDelay = outbox.handleRequestFailure(error)
        // The outbox must forget the task, because the task may be sent again only after the lock is taken again.
        _ = outbox.shutDownNow()
        if recovery == .tryNextPair {
          // The queues of this pair do not respond, are on a node that is down, or stay locked.
          pair += 1
          logVerbose("\(error.fullDescription); trying again with other queues")
        } else {
          if retryDelay == nil, isForbidden { return .forbidden(error) }
          guard let retryDelay else { throw error }
          pair = DeduplicationToken.pairNumbers.lowerBound
          outbox.report(.disconnected(error, unconfirmedCount: 0, retryDelay: retryDelay))
          EventLoop.wait(until: outbox.connector.nextAttemptAt)
        }
      }
    }
  }

  // MARK: Steps

  /// Waits until this connection has the lock, or the token exists.
  private func acquireLockUnlessPublished(
    pair: Int, on connection: Connection
  ) throws(AMQPError) -> LockResult {
    let tokenQueue = token.tokenQueue(pair: pair)
    let lockQueue = token.lockQueue(pair: pair)
    var backoff = Backoff(from: .milliseconds(60), to: .seconds(1))
    var deadline: Instant?
    while true {
      // The token is counted and not fetched. A fetched token would be hidden from other publishers until the broker
      // requeues it, which may happen after the lock has been released.
      let statusBeforeLock = try connection.perform(.declare(tokenQueue))
      guard statusBeforeLock.readyCount == 0 else { return .alreadyPublished }
      do throws(AMQPError) {
        try connection.perform(.declare(lockQueue))
        let statusWithLock = try connection.perform(.declare(tokenQueue))
        return statusWithLock.readyCount == 0 ? .acquired : .alreadyPublished
      } catch {
        guard error.kind == .locked, deadline?.hasPassed != true else { throw error }
      }
      if deadline == nil {
        deadline = .after(Self.lockTimeout)
        logVerbose("another 'workq publish' is publishing the same task; waiting for it")
      }
      // Waiting for an event, instead of sleeping, keeps the heartbeats going.
      _ = try connection.nextEvent(within: backoff.nextDelay())
    }
  }

  /// Publishes a task on the connection that has the lock, and blocks until the task has a result.
  ///
  /// - Returns: The error with which the broker has refused the task for good, or nil if the task is published.
  /// - Throws: A recoverable error of the task, or the error that has ended the connection.
  private mutating func publishAndWaitForConfirm(
    _ task: PublishTask, on connection: Connection
  ) throws(AMQPError) -> AMQPError? {
    outbox.add(task)
    do throws(AMQPError) {
      // The outbox may reconnect by itself, and a new connection does not have the lock.
      while outbox.connection === connection {
        try outbox.flush()
        if let result = try outbox.nextResult() {
          guard let error = result.error, error.kind.isRecoverable else { return result.error }
          // A new queue nacks tasks until it has a leader. With `--retry-for`, the caller repeats all steps instead.
          let awaitsLeader: Bool = error.kind == .unavailable && outbox.retryTimeout == .zero
          guard awaitsLeader, outbox.scheduleRetry(of: task, after: error) != nil else { throw error }
          continue
        }
        var loop = EventLoop()
        outbox.watch(on: &loop)
        loop.wait(until: outbox.nextDeadline)
      }
      let detail = "the broker has closed the connection"
      throw AMQPError(.connectionLost, operation: AMQPError.publishOperation, detail: detail)
    } catch {
      guard [.connectionLost, .timedOut].contains(error.kind) else { throw error }
      let detail = "\(error.detail); the task may have arrived"
      throw AMQPError(error.kind, operation: AMQPError.publishOperation, detail: detail)
    }
  }

  /// Publishes the token for a task, and returns the error if that fails.
  private mutating func publishToken(
    pair: Int, for task: PublishTask, on connection: Connection
  ) -> AMQPError? {
    let message = token.message(for: task.envelope.message)
    let envelope = Envelope(message, routingKey: token.tokenQueue(pair: pair).name)
    do throws(AMQPError) {
      return try publishAndWaitForConfirm(PublishTask(number: 0, envelope: envelope), on: connection)
    } catch {
      return error
    }
  }
}

extension AMQPError {
  /// Whether a broker that has accepted the log-in does not respond, cannot use a queue for now, or is gone.
  fileprivate var isTransientAfterLogin: Bool {
    [.connectionLost, .timedOut, .unavailable, .locked].contains(kind)
  }
}
