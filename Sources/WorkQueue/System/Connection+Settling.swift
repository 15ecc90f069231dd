internal import AMQP
internal import SystemSupport

extension Connection {
  /// The broker acts on this number of settlements at once, for every type of queue: see `getTask(of:within:)`.
  static let maxUnbufferedAcks = 16

  /// Waits until the broker has acted on the acknowledgements for a queue, as far as that can be known.
  ///
  /// - Returns: whether it has answered in time.
  func waitUntilQueueAppliesAcks(queue: String, by deadline: Instant) -> Bool {
    do throws(AMQPError) {
      let more = try getTask(of: queue, within: deadline.remaining ?? .zero)
      if let more { settle(more.tag, as: .nackRequeue) }
      try perform(.declarePassive(queue), by: deadline)
      return true
    } catch {
      // A stream, a queue with a single active consumer, or a lost connection: there is nothing more to do.
      return error.kind != .timedOut
    }
  }

  /// Waits until the broker has read all settlements that were sent.
  ///
  /// - Returns: whether it has in time. Events other than its answer are dropped, so call this only at the end.
  func tryWaitForBarrier(by deadline: Instant) -> Bool {
    do throws(AMQPError) {
      try waitForBarrier(by: deadline)
      return true
    } catch {
      return false  // The settlements may be lost with the connection.
    }
  }

  /// Waits until the channel has processed all acks and nacks, by a `basic.qos` round trip behind them.
  ///
  /// Events other than the reply are dropped, so call this only at the end.
  ///
  /// - Throws: `timedOut` at the deadline; errors that end a connection.
  func waitForBarrier(by deadline: Instant) throws(AMQPError) {
    try sendBarrier()
    while let event = try nextEvent(within: deadline.remaining ?? .zero) {
      if case .barrierReached = event, !hasPendingBarrier { return }
    }
    throw timeoutError(operation: "acknowledge tasks")
  }

  /// Gets one more task from a queue: the broker replies after it has processed the acknowledgements sent before.
  ///
  /// A later reply about the queue's state then confirms all of them.
  ///
  /// The broker buffers acknowledgements for a quorum queue while 32 commands are in flight, and loses them when the
  /// channel closes: tasks that are done would be redelivered. Events other than the reply are dropped, so call this
  /// only at the end.
  ///
  /// - Returns: the task, to be requeued; nil when none waits.
  /// - Throws: `unsupported` for queues without `basic.get`; `timedOut`; errors that end a connection.
  func getTask(of queue: String, within timeout: Duration) throws(AMQPError) -> Delivery? {
    try get(queue: queue)
    let end = Instant.after(timeout)
    while let event = try nextEvent(gettingFrom: queue, within: end.remaining ?? timeout) {
      if case .getResponse(let task) = event { return task }
    }
    throw AMQPError(
      .timedOut, operation: "get tasks of queue '\(queue)'", detail: "the broker did not answer in time")
  }

  /// The next event after tasks of a queue were requested; a refusal to deliver them is an error.
  ///
  /// The queue was looked up before, so no other connection has exclusive use of it. A refusal to get tasks from a
  /// "locked" queue therefore means that it delivers only to its single consumer.
  func nextEvent(gettingFrom queue: String, within timeout: Duration) throws(AMQPError) -> Event? {
    let operation = "get tasks of queue '\(queue)'"
    let event: Event?
    do throws(AMQPError) {
      event = try nextEvent(within: timeout)
    } catch {
      // For a stream, and for a queue without a leader, the broker closes the connection.
      throw AMQPError(error.kind, operation: operation, detail: error.detail)
    }
    guard case .channelClosed(let error, _) = event else { return event }
    throw AMQPError(
      error.kind == .locked ? .unsupported : error.kind, operation: operation, detail: error.detail)
  }
}
