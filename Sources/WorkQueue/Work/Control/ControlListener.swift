internal import AMQP
internal import SystemSupport

/// Receives control requests for a worker, through an exclusive queue on the connection that carries the worker's
/// tasks.
///
/// 1. The control queue is declared when the worker has consumed for a second, so that short runs declare nothing. After
///    a reconnect it is declared at once, because claims are urgent then.
/// 2. If the broker refuses the control queue for now, as at a limit of queues, the listener tries again with back-off.
/// 3. If the broker closes the connection with `INTERNAL_ERROR` during the setup, the listener is disabled until a
///    `ControlProbe` has succeeded.
/// 4. After any other refusal, the listener stays disabled for the life of the process. An outage of the broker does not
///    disable the listener.
struct ControlListener {
  private static let startDelay: Duration = .seconds(1)
  private static let maxRetryDelay: Duration = .seconds(30)

  private let workQueue: String
  private let environment: WorkerEnvironment
  private let sourceBroker: SourceBroker
  private var isEnabled: Bool
  /// The control queue on the current connection, from the moment at which its `queue.declare` is sent.
  private(set) var controlQueueName: String?
  /// The `queue.declare` and `queue.bind` requests that must succeed before the control queue is consumed.
  ///
  /// Only the first request has been sent. It stays here if it times out.
  private var pendingRequests: [QueueRequest] = []
  /// When to call `declareControlQueue(on:)`; `never` before the worker consumes, and after that call.
  private(set) var startTime: Instant = .never
  /// The delays between the attempts since the control queue was refused; nil unless it was.
  private var backoff: Backoff?
  /// The probe after whose success the owner may call `resume()`; nil unless an internal error has disabled the listener.
  private(set) var probe: ControlProbe?
  /// Whether an internal error has occurred since the listener was last active.
  private var isSuspended: Bool = false

  init(workQueue: String, environment: WorkerEnvironment, sourceBroker: SourceBroker) {
    self.workQueue = workQueue
    self.environment = environment
    self.sourceBroker = sourceBroker
    isEnabled = environment.options.acceptsControlRequests
  }

  var state: Listening.State {
    guard isEnabled else { return .disabled }
    guard let controlQueueName else { return startTime == .never ? .disconnected : .starting }
    return pendingRequests.isEmpty ? .active(controlQueue: controlQueueName) : .starting
  }

  /// Sets `startTime`; call this when the worker consumes for the first time on a connection.
  mutating func scheduleStart(isReconnect: Bool) {
    if isEnabled { startTime = isReconnect ? .past : .after(Self.startDelay) }
  }

  /// Forgets the control queue, which the broker deletes together with the connection.
  mutating func handleDisconnect(_ error: AMQPError?) {
    // The connection carries tasks, so the listener does not repeat anything that may have made the broker close it:
    // a request that was pending, or one channel too many.
    if let error {
      let mayBeCausedByOwnRequest = !pendingRequests.isEmpty && error.isCausedByRequest
      if mayBeCausedByOwnRequest, error.reason == .internalError {
        suspend(reason: error.detail)
      } else if mayBeCausedByOwnRequest || error.reason == .channelLimit {
        disable(reason: error.detail)
      }
    }
    reset(startingAt: .never)
  }

  /// Enables the listener again; call this when a further loss of the connection would cost no task a delivery.
  mutating func resume() {
    assert(probe?.hasSucceeded == true, "only a successful probe ends a suspension")
    probe = nil
    isEnabled = true
    startTime = .past
  }

  /// Begins to declare and bind the control queue; call this when `startTime` has passed.
  mutating func declareControlQueue(on connection: Connection) {
    startTime = .never
    let queue = Queue.makeExclusive(forWorkQueue: workQueue)
    controlQueueName = queue.name
    pendingRequests = [.declare(queue)]
    let keyOfWorkQueue = ControlRequest.routingKey(forQueue: workQueue)
    let keyOfAllQueues = ControlRequest.routingKey(forQueue: nil)
    for key in [keyOfWorkQueue, keyOfAllQueues] {
      pendingRequests.append(.bind(queue.name, exchange: ControlRequest.exchange, routingKey: key))
    }
    sendNextRequestOrListen(on: connection)
  }

  func isAwaitingResponse(to request: QueueRequest) -> Bool { pendingRequests.first == request }

  /// Handles the response to the first pending request, and continues with the next step.
  mutating func handleResponse(_ response: QueueResponse, on connection: Connection?) {
    guard let connection else { return }
    if case .failure(let error) = response {
      // After a timeout the request stays pending, because the broker may still respond by closing the connection.
      guard error.kind != .timedOut else { return }
      guard case .declare = pendingRequests.first, error.isTransient else {
        return disable(reason: error.detail)
      }
      return scheduleRetry(after: error)
    }
    pendingRequests.removeFirst()
    sendNextRequestOrListen(on: connection)
  }

  /// Sends the next pending request, or consumes the control queue if no request is left.
  private mutating func sendNextRequestOrListen(on connection: Connection) {
    do throws(AMQPError) {
      if let request = pendingRequests.first {
        try connection.send(request)
      } else if let controlQueueName {
        try connection.listen(on: controlQueueName)
        if backoff != nil || isSuspended {
          environment.report(.controlRestored(queue: workQueue, wasSuspended: isSuspended))
        }
        backoff = nil
        isSuspended = false
      }
    } catch {
      // A name is too long, or the broker allows too few channels.
      disable(reason: error.detail)
    }
  }

  /// Handles the end of the control queue's consumer.
  ///
  /// Without an error, the queue was only deleted, for example by a clean-up script, and is declared again.
  mutating func handleConsumerCancelled(error: AMQPError?) {
    if let error {
      disable(reason: error.detail)
    } else {
      reset(startingAt: .after(Self.startDelay))
    }
  }

  private mutating func scheduleRetry(after error: AMQPError) {
    if backoff == nil {
      environment.report(
        .controlDelayed(queue: workQueue, reason: error.detail, maxRetryDelay: Self.maxRetryDelay))
    }
    var delays = backoff ?? Backoff(from: .seconds(2), to: Self.maxRetryDelay)
    reset(startingAt: .after(delays.nextDelay()))
    backoff = delays
  }

  private mutating func suspend(reason: String) {
    // The error can return just after a successful probe, and end the connection once more. That is risked only once, and
    // not at all with `--no-ack`, where it could lose a task, or with `--idle-timeout`, which it would restart.
    let isFinal: Bool =
      isSuspended || !environment.options.acksAfterRun || environment.options.limits.idleTimeout != nil
    environment.report(.controlSuspended(queue: workQueue, reason: reason, isFinal: isFinal))
    isEnabled = false
    isSuspended = true
    guard !isFinal else { return }
    let options: Connection.Options = sourceBroker.furtherConnectionOptions(environment.connectionOptions)
    probe = ControlProbe(workQueue: workQueue, options: options, timer: environment.timer)
  }

  private mutating func disable(reason: String) {
    if isEnabled { environment.report(.controlUnavailable(reason)) }
    isEnabled = false
    probe = nil
    reset(startingAt: .never)
  }

  private mutating func reset(startingAt startTime: Instant) {
    controlQueueName = nil
    pendingRequests = []
    self.startTime = startTime
  }
}
