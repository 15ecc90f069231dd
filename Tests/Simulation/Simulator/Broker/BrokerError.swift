/// The reply code and the reply text with which the model closes a channel or a connection.
struct BrokerError {
  let code: ReplyCode
  let text: String

  init(_ code: ReplyCode, _ text: String) {
    self.code = code
    self.text = text
  }

  static let shutdown = BrokerError(
    .connectionForced, "CONNECTION_FORCED - broker forced connection closure with reason 'shutdown'")

  static func internalFailure(detail: String = "") -> BrokerError {
    BrokerError(.internalError, "INTERNAL_ERROR\(detail)")
  }

  static func notFound(queue name: String) -> BrokerError {
    BrokerError(.notFound, "NOT_FOUND - no queue '\(name)' in vhost '/'")
  }

  /// Returns the error for a queue that exists but has no leader.
  static func unavailable(queue name: String) -> BrokerError {
    BrokerError(
      .notFound,
      "NOT_FOUND - home node 'rabbit@one' of durable queue '\(name)' in vhost '/' is down or inaccessible")
  }

  /// Returns the error for an exclusive queue of another connection.
  static func locked(queue name: String) -> BrokerError {
    BrokerError(
      .resourceLocked,
      "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue '\(name)' in vhost '/'. It could be originally "
        + "declared on another connection or the exclusive property value does not match that of the original declaration."
    )
  }
}
