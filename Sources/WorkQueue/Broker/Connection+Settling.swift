internal import AMQP
internal import SystemSupport

extension Connection {
  /// The number of outstanding acks that the broker passes on to a queue of any type without buffering them.
  ///
  /// `getTask(of:within:)` explains the buffering, and how to wait for more acks than this.
  static let maxUnbufferedAcks: Int = 16
  /// How long the broker gets to pass on its buffered acks where no request can wait for them.
  private static let bufferedAckDelay: Duration = .milliseconds(250)

  /// A way to wait until a queue has applied the acks that the broker has buffered.
  enum AckWait {
    /// `basic.get` outlasts any stall of the broker, but the first ready task is requeued once more.
    case basicGet
    /// While tasks are ready, a delay takes the place of `basic.get`, so acks that stay buffered for longer are lost.
    case sparingReadyTasks
  }

  /// How long `AckWait.sparingReadyTasks` takes on a healthy broker: a barrier, two passive declares and the delay.
  var sparingAckWaitDuration: Duration { roundTripTime * 3 + Self.bufferedAckDelay }

  /// Waits until a queue has applied the acks that were sent, as far as AMQP can show that.
  ///
  /// - Returns: `false` if the broker did not respond by the deadline, and `true` after success or any other error.
  func waitUntilQueueAppliesAcks(queue: String, using wait: AckWait, by deadline: Instant) -> Bool {
    do throws(AMQPError) {
      if wait == .sparingReadyTasks, try checkForReadyTasks(in: queue, by: deadline) {
        let delayEnd = min(deadline, .after(Self.bufferedAckDelay))
        while !delayEnd.hasPassed { _ = try nextEvent(within: delayEnd.remaining ?? .zero) }
      } else if let extraTask = try getTask(of: queue, within: deadline.remaining ?? .zero) {
        settle(extraTask.tag, as: .nackRequeue)
      }
      try perform(.declarePassive(queue), by: deadline)
      return true
    } catch {
      // Nothing more can be done if the connection is lost, or if the queue refuses `basic.get` because it is a stream
      // or has a single active consumer.
      return error.kind != .timedOut
    }
  }

  /// Declares a queue passively behind the acks and nacks that were sent, and returns whether tasks may be ready.
  private func checkForReadyTasks(in queue: String, by deadline: Instant) throws(AMQPError) -> Bool {
    // The passive declare has another channel, and could overtake the acks.
    try waitForBarrier(by: deadline)
    let status = try perform(.declarePassive(queue), by: deadline)
    return status.readyCount > 0 || status.mayBeFalselyEmpty
  }

  /// Calls `waitForBarrier(by:)`, and returns whether the channel has processed all acks and nacks by the deadline.
  ///
  /// Other events are dropped meanwhile, so call this only when the connection has no other work left.
  func tryWaitForBarrier(by deadline: Instant) -> Bool {
    // After an error, the acks and nacks may be lost with the connection.
    (try? waitForBarrier(by: deadline)) != nil
  }

  /// Waits until the channel has processed all acks and nacks, by a `basic.qos` round trip behind them.
  ///
  /// Other events are dropped meanwhile, so call this only when the connection has no other work left.
  ///
  /// - Throws: `timedOut` at the deadline, or the error that ended the connection.
  func waitForBarrier(by deadline: Instant) throws(AMQPError) {
    try sendBarrier()
    while let event = try nextEvent(within: deadline.remaining ?? .zero) {
      if case .barrierReached = event, !hasPendingBarrier { return }
    }
    throw timeoutError(operation: "acknowledge tasks")
  }

  /// Fetches a task with `basic.get`, to which the broker responds only after it has processed the earlier acks.
  ///
  /// The response to a later passive declare of the queue then confirms all of these acks.
  ///
  /// RabbitMQ 3.10 to 4.3 buffers the acks for a quorum queue while 32 commands are in flight
  /// (`rabbit_fifo_client:settle` and `SOFT_LIMIT` in that module). It loses the buffer when the channel closes, so
  /// finished tasks would be redelivered.
  ///
  /// Other events are dropped meanwhile, so call this only when the connection has no other work left.
  ///
  /// - Returns: The task, which the caller must settle, or nil if no task is ready.
  /// - Throws: `unsupported` if the queue refuses `basic.get`, `timedOut`, or the error that ended the connection.
  func getTask(of queue: String, within timeout: Duration) throws(AMQPError) -> Delivery? {
    try get(queue: queue)
    let deadline = Instant.after(timeout)
    while let event = try nextEvent(gettingFrom: queue, within: deadline.remaining ?? timeout) {
      if case .getResponse(let task) = event { return task }
    }
    throw AMQPError(
      .timedOut, operation: "get tasks of queue '\(queue)'", detail: "the broker did not answer in time")
  }

  /// Returns the next event after a `basic.get` or `basic.consume`, and throws if the broker has closed the channel.
  ///
  /// The caller has already declared the queue passively, so the queue is not exclusive to another connection.
  /// RESOURCE_LOCKED therefore means that the queue has a single active consumer, and is thrown as `unsupported`.
  func nextEvent(gettingFrom queue: String, within timeout: Duration) throws(AMQPError) -> Event? {
    let operation = "get tasks of queue '\(queue)'"
    let event: Event?
    do throws(AMQPError) {
      event = try nextEvent(within: timeout)
    } catch {
      // The broker closes the whole connection if the queue is a stream or has no leader.
      throw error.with(operation: operation)
    }
    guard case .channelClosed(let error, _) = event else { return event }
    throw AMQPError(
      error.kind == .locked ? .unsupported : error.kind, operation: operation, detail: error.detail)
  }
}
