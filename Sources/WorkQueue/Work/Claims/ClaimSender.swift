internal import Glibc

/// Publishes the notices of `Claimant` and `DeliveryKeeper` over the connection of the control replies.
struct ClaimSender {
  /// A random text that identifies this process in its messages.
  let workerID: String = String(UInt64.random(in: .min ... .max), radix: 16)
  let environment: WorkerEnvironment
  let responder: ControlResponder

  /// Returns whether the worker takes part in the claims of a queue.
  ///
  /// Simulated work does not, because the tutorial shows that another worker starts a redelivered task at once.
  func isEnabled(for queue: TaskQueue) -> Bool {
    environment.options.command != nil && queue.listening.state != .disabled && !responder.wasRefusedRecently
  }

  /// Publishes a claimant's notices to all workers of a queue.
  func broadcast(_ notices: [ClaimMessage.Notice], about queue: TaskQueue) {
    send(
      notices, about: queue, exchange: ControlRequest.exchange,
      routingKey: ControlRequest.routingKey(forQueue: queue.name))
  }

  /// Publishes a keeper's notices to the control queue of a claimant.
  func answer(_ notices: [ClaimMessage.Notice], about queue: TaskQueue, to replyQueue: String) {
    send(notices, about: queue, exchange: "", routingKey: replyQueue)
  }

  private func send(
    _ notices: [ClaimMessage.Notice], about queue: TaskQueue, exchange: String, routingKey: String
  ) {
    guard !notices.isEmpty, let brokerAddress = queue.listening.brokerAddress else { return }
    let message = ClaimMessage(
      sender: workerID, host: environment.options.host, pid: Int(getpid()),
      replyQueue: queue.listening.controlQueue,
      notices: notices)
    responder.enqueue(message, exchange: exchange, routingKey: routingKey, at: brokerAddress)
  }
}
