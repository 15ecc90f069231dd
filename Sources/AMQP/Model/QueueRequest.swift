/// The broker's response to a `QueueRequest`, or the reason why the request has failed.
package typealias QueueResponse = Result<Queue.Status, AMQPError>

/// A synchronous method of AMQP's queue class.
package enum QueueRequest: Equatable, Sendable {
  /// Declares a queue (`queue.declare`).
  ///
  /// An existing queue must have the same properties. A passive declare compares no properties and creates nothing.
  case declare(Queue, isPassive: Bool = false)
  /// Declares the exclusive queue `lock`, declares a queue passively, and deletes `lock` again.
  ///
  /// The three methods go out together on one channel, so the client has the lock only while the broker handles them,
  /// however slow the network is. The response is that to the passive declare. If the broker refuses the lock, it skips
  /// the rest; if it refuses the passive declare, the lock lasts as long as the connection.
  case declarePassiveUnderLock(String, lock: Queue)
  /// Removes the ready tasks of a queue (`queue.purge`), but not its unacked tasks.
  case purge(String)
  /// Deletes a queue and its tasks (`queue.delete`), including its unacked tasks.
  case delete(String, ifUnused: Bool = false, ifEmpty: Bool = false)
  /// Binds a queue to an exchange (`queue.bind`).
  case bind(String, exchange: String, routingKey: String)

  /// Returns the request for a queue's status, which fails with `notFound` if the queue does not exist.
  package static func declarePassive(_ name: String) -> QueueRequest {
    .declare(Queue(name: name), isPassive: true)
  }

  var queueName: String {
    switch self {
    case .declare(let queue, _), .declarePassiveUnderLock(_, let queue): queue.name
    case .purge(let name), .delete(let name, _, _), .bind(let name, _, _): name
    }
  }

  var isPassiveDeclare: Bool {
    if case .declare(_, isPassive: true) = self { true } else { false }
  }

  /// The request as a phrase for `AMQPError.operation`.
  package var operation: String {
    switch self {
    case .declare(let queue, isPassive: true): "\(AMQPError.passiveDeclareOperation) '\(queue.name)'"
    case .declare(let queue, isPassive: false): "declare queue '\(queue.name)'"
    case .declarePassiveUnderLock(let name, _): "lock queue '\(name)'"
    case .purge(let name): "purge queue '\(name)'"
    case .delete(let name, _, _): "delete queue '\(name)'"
    case .bind(let name, let exchange, _): "bind queue '\(name)' to exchange '\(exchange)'"
    }
  }
}
