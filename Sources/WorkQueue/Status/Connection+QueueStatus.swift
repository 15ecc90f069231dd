package import AMQP

extension Connection {
  private static let basicGetTimeout: Duration = .seconds(5)
  /// How long a passive declare is repeated for a slow leader, before `basic.get` is used.
  private static let slowLeaderTimeout: Duration = .seconds(2)

  /// Returns the status of a queue, and verifies with `basic.get` a status that shows neither tasks nor consumers.
  ///
  /// RabbitMQ 3.10 to 4.3 reports no tasks and no consumers for a quorum queue whose leader is missing, or does not
  /// respond within 250 ms (`rabbit_quorum_queue:stat`; `QueueCountTests`).
  ///
  /// The queue is declared passively, unless the caller passes the `response` to its own passive declare. `connection`
  /// is replaced with a new connection if the broker may have closed it because of the `basic.get`.
  ///
  /// - Returns: The status, or nil if the queue does not exist.
  /// - Throws: `unavailable` or `locked` if the tasks cannot be counted at present; `connection` is still usable then.
  package static func verifiedStatus(
    ofQueue name: String, response: QueueResponse? = nil, on connection: inout Connection
  ) throws(AMQPError) -> Queue.Status? {
    let status: Queue.Status?
    do throws(AMQPError) {
      status = if let response { try response.get() } else { try connection.perform(.declarePassive(name)) }
    } catch  where error.kind == .notFound {
      return nil
    }
    guard let status, status.readyCount == 0, status.consumerCount == 0 else { return status }
    let timeout = min(connection.options.rpcTimeout, Self.basicGetTimeout)
    do throws(AMQPError) {
      // `basic.get` would requeue the same first task at each stall of the leader, until the delivery limit drops that task.
      if status.mayBeFalselyEmpty,
        connection.brokerVersion?.limitsNacksByDefault == true
      {
        let newStatus = try connection.status(ofQueue: name, retryTimeout: Self.slowLeaderTimeout)
        guard newStatus?.readyCount == 0, newStatus?.consumerCount == 0 else { return newStatus }
      }
      guard let task = try connection.getTask(of: name, within: timeout) else { return status }
      // The other tasks are counted before the nack, because a count after the nack might or might not include the
      // task.
      guard var newStatus = try connection.status(ofQueue: name, retryTimeout: timeout) else { return nil }
      connection.settle(task.tag, as: .nackRequeue)
      newStatus.readyCount += 1
      return newStatus
    } catch {
      switch error.kind {
      case .notFound: return nil
      case .accessRefused: return status
      case .unsupported, .unavailable, .timedOut: break
      default: throw error
      }
      connection = try connection.openAnother()
      // A stream and a queue with a single active consumer refuse `basic.get`, so their status cannot be verified.
      if error.kind == .unsupported { return status }
      throw AMQPError(.unavailable, operation: error.operation, detail: error.detail)
    }
  }
}
