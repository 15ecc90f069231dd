package import AMQP

extension Connection {
  /// Finds out a queue's type without receiving a task.
  ///
  /// This sends `basic.consume` with `x-stream-offset`, which needs only the permission to read. A stream accepts the
  /// argument, and every other queue refuses it with an error that names the queue's type. In both cases the channel is
  /// closed afterwards.
  ///
  /// - Returns: The type, or nil if the queue does not exist, or if a long name has truncated the broker's error text.
  package func detectType(ofQueue name: String) throws(AMQPError) -> QueueType? {
    try consume(
      queue: name, consumerTag: "", prefetch: 1, manualAck: true,
      arguments: ["x-stream-offset": .text("next")])
    do throws(AMQPError) {
      while let event = try nextEvent(gettingFrom: name, within: options.rpcTimeout) {
        guard case .consumeOK = event else { continue }
        try closeChannel()
        return .stream
      }
      throw timeoutError(operation: "consume from queue '\(name)'")
    } catch  where [.notFound, .preconditionFailed].contains(error.kind) {
      return error.queueType
    }
  }
}
