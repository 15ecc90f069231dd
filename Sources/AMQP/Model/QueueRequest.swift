/// The broker's response to a `QueueRequest`, or the reason why the request has failed.
package typealias QueueResponse = Result<Queue.Status, AMQPError>

/// A synchronous method of AMQP's queue class.
package enum QueueRequest: Equatable, Sendable {
  /// Declares a queue (`queue.declare`).
  ///
  /// An existing queue must have the same properties. A passive declare compares no properties and creates nothing.
  case declare(Queue, isPassive: Bool = false)
  /// Declares a queue passively, and fails with `locked` if another connection has the exclusive queue `lock`.
  ///
  /// The lock is tested by `queue.delete`, which RabbitMQ refuses for another connection's exclusive queue, and accepts
  /// for a missing queue without a line in its log (`ReaderTests`). So the request creates nothing, and two such requests
  /// never exclude each other. The test precedes and follows the passive declare, and all three methods go out together.
  case declarePassiveUnlessLocked(String, lock: String)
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

  package var queueName: String {
    switch self {
    case .declare(let queue, _): queue.name
    case .declarePassiveUnlessLocked(_, let lock): lock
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
    case .declarePassiveUnlessLocked(let name, _): "look for readers of queue '\(name)'"
    case .purge(let name): "purge queue '\(name)'"
    case .delete(let name, _, _): "delete queue '\(name)'"
    case .bind(let name, let exchange, _): "bind queue '\(name)' to exchange '\(exchange)'"
    }
  }
}
