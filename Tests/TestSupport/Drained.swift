import Foundation

/// A task as the independent client pika consumed it.
public struct Drained {
  public let bytes: [UInt8]
  /// The message properties, under pika's names: "content_type", "headers", and so on.
  public let properties: [String: Any]

  public var text: String { String(decoding: bytes, as: UTF8.self) }
  public var id: String? { properties["message_id"] as? String }
}

/// Removes all ready tasks from a queue, and returns them in order.
///
/// With `usesGet`, the first task is taken by `basic.get`, which waits for earlier publishes and requeues.
/// A quorum queue of RabbitMQ 3.10 then sets `x-delivery-count`, even at the first delivery.
public func drain(_ queue: String, at broker: Broker = .shared, usesGet: Bool = true) throws -> [Drained] {
  let request: [String: Any] = ["queue": queue, "uses_get": usesGet]
  let tasks = try Peer.ask("drain", request, at: broker) as? [[String: Any]] ?? []
  return tasks.map { task in
    let body = Data(base64Encoded: task["body"] as? String ?? "") ?? Data()
    return Drained(bytes: Array(body), properties: task["properties"] as? [String: Any] ?? [:])
  }
}
