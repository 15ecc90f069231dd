import Foundation

/// A message as another client receives it.
public struct SeenMessage {
  public let body: String
  public let properties: [String: Any]
  public var headers: [String: Any] { properties["headers"] as? [String: Any] ?? [:] }

  /// Gets the first message of a queue with automatic ack; nil when the queue is empty.
  public static func take(from queue: String, at broker: Broker = .shared) throws -> SeenMessage? {
    guard let properties = try Peer.ask("get", ["queue": queue], at: broker) as? [String: Any] else {
      return nil
    }
    return SeenMessage(body: properties["body"] as? String ?? "", properties: properties)
  }

  /// Publishes a message with properties given as JSON.
  public static func put(_ body: String, _ properties: String, to queue: String) throws {
    _ = try Peer.ask("put", ["queue": queue, "body": body, "properties": properties], at: .shared)
  }
}
