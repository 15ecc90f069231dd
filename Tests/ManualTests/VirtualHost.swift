import Foundation
import TestSupport

/// A virtual host on the private broker, of which one example has exclusive use.
///
/// Virtual hosts are expensive for the broker, so the examples reuse a few of them.
struct VirtualHost: Sendable {
  private static let lock = NSLock()
  /// The empty virtual hosts that no example is using; guarded by `lock`.
  nonisolated(unsafe) private static var free: [VirtualHost] = []

  let name: String
  private let hasQuorumDefault: Bool
  var url: String { "\(Broker.shared.url.prefix { $0 != "%" })\(name)" }

  /// With `hasQuorumDefault`, a queue that is declared without a type is a quorum queue.
  static func take(hasQuorumDefault: Bool = false) throws -> VirtualHost {
    let freeHost = lock.withLock {
      free.lastIndex { $0.hasQuorumDefault == hasQuorumDefault }.map { free.remove(at: $0) }
    }
    if let freeHost { return freeHost }
    let name = "example-\(UUID().uuidString.prefix(8))"
    let metadata = hasQuorumDefault ? #"#{default_queue_type => <<"quorum">>}"# : "#{}"
    try Broker.shared.evaluate(
      """
      ok = rabbit_vhost:add(<<"\(name)">>, \(metadata), <<"tests">>),
      ok = rabbit_auth_backend_internal:set_permissions(
        <<"guest">>, <<"\(name)">>, <<".*">>, <<".*">>, <<".*">>, <<"tests">>)
      """)
    return VirtualHost(name: name, hasQuorumDefault: hasQuorumDefault)
  }

  /// Deletes all queues and makes the virtual host available to the next example.
  ///
  /// No program of the current example may still be running.
  func giveBack() throws {
    let left = try Broker.shared.evaluate(
      """
      [rabbit_amqqueue:with(amqqueue:get_name(Queue),
         fun(Found) -> rabbit_amqqueue:delete(Found, false, false, <<"tests">>) end) ||
       Queue <- rabbit_amqqueue:list(<<"\(name)">>)],
      length(rabbit_amqqueue:list(<<"\(name)">>))
      """)
    // The host is reused only if it is empty; the broker may still be deleting a queue that belonged to a connection.
    if left == "0" { Self.lock.withLock { Self.free.append(self) } }
  }
}
