package import AMQP
internal import SystemSupport

/// Publishes a task, unless the same one was published in the period, by whichever machine.
///
/// 1. Look for the mark. 2. Take the lock; while another publisher has it, pause, and begin again.
/// 3. Look for the mark again: the last owner of the lock may have left it. 4. Publish the task. 5. Publish the mark.
///
/// All this is on one connection, and the broker ends the lock with it: who has lost the lock cannot publish. A publisher
/// that dies between 4 and 5 leaves no mark, and the next one publishes the task again: there may be two, but never none.
package struct OncePublisher: ~Copyable {
  package enum Result: Equatable, Sendable {
    /// The others may publish it, too, if there is a reason why there is no mark.
    case published(tokenError: String?)
    /// It was published before; the mark is in this queue.
    case skipped(tokenQueue: String)
    case failed(AMQPError)
  }

  /// At most; in twice this time, the broker notices that the owner of the lock is frozen.
  private static let maxHeartbeat = Duration.seconds(10)
  /// How long to wait at most for an answer about the mark or the lock.
  private static let maxRPCTimeout = Duration.seconds(10)
  /// How long to wait for another publisher: in a cluster of RabbitMQ 4.3, a lock outlives the node of its owner.
  private static let lockTimeout = Duration.seconds(60)
  /// How long at least to connect again after a loss, if nothing was published.
  private static let minRetryTimeout = Duration.seconds(10)

  private let token: DeduplicationToken
  private let report: (OutboxEvent) -> Void
  private var outbox: Outbox<PublishTask>
  private var logVerbose: (String) -> Void { outbox.options.connectionOptions.logVerbose }

  init(_ options: OutboxOptions, token mark: DeduplicationToken, report: @escaping (OutboxEvent) -> Void) {
    (self.token, self.report) = (mark, report)
    // Without heartbeats, a frozen owner would keep the lock.
    func addresses() -> [Address] {
      options.brokers.refresh().map { address in
        var address = address
        let given = address.heartbeat ?? options.connectionOptions.heartbeat
        address.heartbeat = given > .zero ? min(given, Self.maxHeartbeat) : Self.maxHeartbeat
        return address
      }
    }
    var own = options
    own.brokers = BrokerList([], reload: addresses)
    own.connectionOptions.rpcTimeout = min(options.connectionOptions.rpcTimeout, Self.maxRPCTimeout)
    outbox = Outbox(own, report: report)
  }

  /// - Throws: why nothing is known to be published.
  mutating func publish(_ task: PublishTask) throws(AMQPError) -> Result {
    let retryFor = outbox.options.retryTimeout
    var slot = DeduplicationToken.slots.lowerBound
    while true {
      var ownsLock = false
      do throws(AMQPError) {
        let connection = try outbox.openConnection()
        report(.connected(serverVersion: connection.serverVersion, address: connection.address))
        defer { connection.close() }
        ownsLock = try acquireLockUnlessPublished(slot: slot, on: connection)
        guard ownsLock else { return .skipped(tokenQueue: token.tokenQueue(slot: slot).name) }
        if let failure = try publishAndWaitForConfirm(task, on: connection) { return .failed(failure) }
        return .published(tokenError: publishToken(slot: slot, for: task, on: connection))
      } catch {
        let next = Recovery(after: error, ownsLock: ownsLock, slot: slot, isRetryEnabled: retryFor != .zero)
        // What was sent during an alarm arrives when that is over.
        let isSent = ownsLock && error.kind == .timedOut && outbox.isBlocked
        guard next != .fail, !isSent else { throw error }
        // A broker that was connected, and has nothing of the task, is tried again in any case.
        let least = !ownsLock && error.isTransientAfterLogin ? Self.minRetryTimeout : .zero
        outbox.setReconnectTimeout(retryFor.map { max($0, least) })
        // Another broker, if there is one, may reach what this one does not.
        let pause = outbox.handleRequestFailure(error)
        // The task is sent again only with the lock.
        _ = outbox.shutDownNow()
        if next == .tryNextSlot {
          // These do not answer, are on a node that is down, or stay locked.
          slot += 1
          logVerbose("\(error.fullDescription); trying again with other queues")
        } else {
          guard let pause else { throw error }
          slot = DeduplicationToken.slots.lowerBound
          report(.disconnected(error, unconfirmedCount: 0, retryDelay: pause))
          EventLoop.wait(until: outbox.nextConnectionAttempt)
        }
      }
    }
  }

  /// What follows an error.
  enum Recovery: Equatable {
    /// The same with the queues of the next slot.
    case tryNextSlot
    /// Everything from the beginning, as long as there is time.
    case restart
    case fail

    /// With `retries`, the user has asked to try again: only then is a task sent again that may have been sent.
    init(after error: AMQPError, ownsLock: Bool, slot: Int, isRetryEnabled retries: Bool) {
      let concernsQueues = !ownsLock && error.isTransientAfterLogin && error.kind != .connectionLost
      if concernsQueues, slot < DeduplicationToken.slots.upperBound {
        self = .tryNextSlot
      } else {
        self = error.kind.isRecoverable && (retries || !ownsLock && !concernsQueues) ? .restart : .fail
      }
    }
  }

  // MARK: Steps

  /// Waits for the lock.
  ///
  /// - Returns: false when there is the mark, so that nothing is to be published.
  private func acquireLockUnlessPublished(slot: Int, on connection: Connection) throws(AMQPError) -> Bool {
    let (queue, lock) = (token.tokenQueue(slot: slot), token.lockQueue(slot: slot))
    var (pause, end) = (Backoff(from: .milliseconds(60), to: .seconds(1)), nil as Instant?)
    while try connection.perform(.declare(queue)).readyCount == 0 {
      do throws(AMQPError) {
        try connection.perform(.declare(lock))
        return try connection.perform(.declare(queue)).readyCount == 0
      } catch {
        guard error.kind == .locked, end?.hasPassed != true else { throw error }
      }
      if end == nil {
        end = .after(Self.lockTimeout)
        logVerbose("another 'workq publish' is publishing the same task; waiting for it")
      }
      // Heartbeats are sent meanwhile.
      _ = try connection.nextEvent(within: pause.nextDelay())
    }
    return false
  }

  /// Publishes a task on the connection that has the lock.
  ///
  /// - Returns: why the task was refused; nil when it is published.
  private mutating func publishAndWaitForConfirm(_ task: PublishTask, on connection: Connection)
    throws(AMQPError) -> AMQPError?
  {
    outbox.add(task)
    do throws(AMQPError) {
      // The outbox may connect again by itself.
      while outbox.connection === connection {
        try outbox.flush()
        if let (_, error) = try outbox.nextResult() {
          guard let error, error.kind.isRecoverable else { return error }
          throw error
        }
        var loop = EventLoop()
        outbox.watch(on: &loop)
        loop.wait(until: outbox.nextDeadline)
      }
      throw AMQPError(
        .connectionLost, operation: AMQPError.publishOperation, detail: "the broker has closed the connection"
      )
    } catch {
      guard [.connectionLost, .timedOut].contains(error.kind) else { throw error }
      throw AMQPError(
        error.kind, operation: AMQPError.publishOperation,
        detail: "\(error.detail); the task may have arrived")
    }
  }

  /// Publishes the mark.
  ///
  /// - Returns: why there is none.
  private mutating func publishToken(slot: Int, for task: PublishTask, on connection: Connection) -> String? {
    let message = token.message(for: task.envelope.message)
    let envelope = Envelope(message, routingKey: token.tokenQueue(slot: slot).name)
    do throws(AMQPError) {
      return try publishAndWaitForConfirm(PublishTask(number: 0, envelope: envelope), on: connection)?.detail
    } catch { return error.detail }
  }
}

extension AMQPError {
  /// Whether a broker that was connected does not answer, cannot use a queue for now, or is gone.
  fileprivate var isTransientAfterLogin: Bool {
    [.connectionLost, .timedOut, .unavailable, .locked].contains(kind)
  }
}
