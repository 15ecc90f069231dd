import CRabbitMQ
import Foundation

@testable import AMQP

/// Captures what rabbitmq-c sends for a message, at the other end of its socket.
final class LibrarySender {
  private let state: amqp_connection_state_t
  private let pair: SocketPair

  init(frameMax: Int32) throws {
    pair = try SocketPair()
    state = amqp_new_connection()
    amqp_tcp_socket_set_sockfd(amqp_tcp_socket_new(state), pair.takeOne())
    // rabbitmq-c refuses amqp_tune_connection() until it has read a frame, so it gets a `connection.unblocked`.
    pair.write([1, 0, 0, 0, 0, 0, 4, 0, 10, 0, 61, 0xce])
    var frame = amqp_frame_t()
    var noWait = timeval()
    amqp_simple_wait_frame_noblock(state, &frame, &noWait)
    amqp_tune_connection(state, 1, frameMax, 0)
  }

  deinit {
    amqp_destroy_connection(state)
  }

  func publish(_ message: Message, exchange: String, routingKey: String) throws -> [UInt8] {
    var pool = MemoryPool()
    var properties = try pool.properties(message.properties)
    amqp_basic_publish(
      state, 1, pool.bytes(exchange), pool.bytes(routingKey), 1, 0, &properties, pool.bytes(message.body))
    return pair.read()
  }
}
