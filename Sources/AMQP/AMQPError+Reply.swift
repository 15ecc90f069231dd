internal import CRabbitMQ

/// What the texts of a broker's refusals mean: only this file reads them.
///
/// 1. The texts are those of RabbitMQ 3.10 to 4.3; for any other text the reply code decides.
/// 2. RabbitMQ shortens a text to 255 bytes, and most contain names that users choose. So the beginning decides, as far as
///    it can: no name can take its place, or make it disappear.
extension AMQPError {
  /// The reply code and text of a `channel.close` or `connection.close` from the broker.
  ///
  /// The text becomes one line without control characters: it may contain Erlang terms with newlines, and data from
  /// clients.
  init(replyCode code: UInt16, replyText text: String, operation: String) {
    // A status asks for dozens of queues, most of which do not exist.
    guard !text.hasPrefix("NOT_FOUND - no queue '") else {
      self.init(.notFound, operation: operation, detail: "there is no such queue")
      return
    }
    let parts = text.unicodeScalars.split {
      $0.properties.isWhitespace || $0.properties.generalCategory == .control
    }
    let detail = parts.map { String($0) }.joined(separator: " ")
    self.init(
      Self.kind(replyCode: code, explanation: Self.explanation(in: detail) ?? detail[...]),
      operation: operation, detail: detail)
  }

  /// The text without the name of its code: "no queue 'q' in vhost '/'"; nil for a text without one.
  private static func explanation(in reply: String) -> Substring? {
    reply.firstRange(of: " - ").map { reply[$0.upperBound...] }
  }

  /// 404 is the code for a queue whose node is down and for one that does not exist, 530 for a limit on connections and
  /// for a virtual host that does not exist.
  private static func kind(replyCode code: UInt16, explanation text: Substring) -> Kind {
    switch (Int32(code), text) {
    case (AMQP_CONNECTION_FORCED, _): .connectionLost
    case (AMQP_CONTENT_TOO_LARGE, _): .tooLarge
    // "queue 'q' in vhost '/' in exclusive use"
    case (AMQP_ACCESS_REFUSED, #/queue '/#): .locked
    case (AMQP_ACCESS_REFUSED, _): .accessRefused
    // "queue 'q' in vhost '/' has crashed and failed to restart"
    case (AMQP_NOT_FOUND, #/home node '|failed to perform operation on |queue '/#): .unavailable
    case (AMQP_NOT_FOUND, _): .notFound
    // "cannot obtain access to locked queue 'q' […] not supported by quorum queues with single active consumer"
    case (AMQP_RESOURCE_LOCKED, #/cannot obtain access to /#): .unsupported
    case (AMQP_RESOURCE_LOCKED, _): .locked
    // "Queue q in vhost / is down. […] Refusing to force-delete."; the last one is LavinMQ's.
    case (AMQP_PRECONDITION_FAILED, #/cannot declare queue |Queue |Server low on disk space/#): .unavailable
    // Only streams do not have it.
    case (AMQP_PRECONDITION_FAILED, #/invalid arg 'x-priority'/#): .unsupported
    case (AMQP_PRECONDITION_FAILED, #/message size /#): .tooLarge
    case (AMQP_PRECONDITION_FAILED, _): .preconditionFailed
    case (AMQP_RESOURCE_ERROR, _): .unavailable
    case (AMQP_NOT_ALLOWED, _) where isConnectionRefusal(text): .connectionRefused
    case (AMQP_NOT_ALLOWED, #/number of channels opened /#): .unavailable
    // This connection still has the old consumer; a new connection does not.
    case (AMQP_NOT_ALLOWED, #/attempt to reuse consumer tag /#): .connectionLost
    case (AMQP_NOT_ALLOWED, _): .accessRefused
    case (AMQP_NOT_IMPLEMENTED, _): .unsupported
    case (AMQP_INTERNAL_ERROR, _) where isConnectionRefusal(text): .connectionRefused
    case (AMQP_INTERNAL_ERROR, #/Feature `/#): .unsupported
    case (AMQP_INTERNAL_ERROR, _) where text.hasSuffix(" the corresponding feature flag is disabled"):
      .unsupported
    // The queue has no majority; other internal errors close the connection, and are usually temporary.
    case (AMQP_INTERNAL_ERROR, #/(Cannot|Could not|failed to) (declare|delete) |Could not set leader /#),
      (AMQP_INTERNAL_ERROR, #/Cannot get a message from queue '|Stream coordinator unavailable |queue '/#),
      (AMQP_INTERNAL_ERROR, #/(timed out|failed) consuming |The operation to delete the queue /#):
      .unavailable
    case (AMQP_INTERNAL_ERROR, _): .connectionLost
    default: .protocolViolation
    }
  }

  /// Whether a limit on connections is reached, or the virtual host is down.
  ///
  /// "access to vhost '/' refused for user 'u'" alone means that the user has no access.
  private static func isConnectionRefusal(_ text: Substring) -> Bool {
    text.hasPrefix("connection refused")
      || text.wholeMatch(of: #/access to vhost '.*' refused for user '.*': .*[^']/#) != nil
  }

  /// What a text says that the kind of error does not.
  package enum Reason: Equatable, Sendable {
    /// The user may not do this ("configure", "read", "write"; nil for all) with an object ("queue", "vhost").
    case permissionDenied(String?, object: String)
    case reservedName
    case missingVirtualHost
    case channelLimit
    case messageSizeLimit
    /// The broker no longer permits this feature, or will not for long.
    case deprecatedFeature
    case singleActiveConsumer
    /// The queue is a stream, from which a worker cannot consume.
    case stream
    /// The queue's type does not have the argument or property, or not with this value.
    case invalidProperty(String)
    /// An existing queue differs from its declaration.
    case mismatch(PropertyMismatch)
    /// The broker has waited this long for an acknowledgement.
    case consumerTimeout(Duration)
    /// An error in the broker ended the connection.
    case internalError
  }

  /// The `detail` of an error whose `reason` is `stream`.
  ///
  /// It replaces the broker's text, which only names the consumer's argument that streams do not support.
  package static let streamDetail = "it is a stream, which keeps tasks that are done"

  package var reason: Reason? {
    if detail == Self.streamDetail { return .stream }
    let crash: Reason? = detail.hasPrefix("INTERNAL_ERROR") ? .internalError : nil
    // The first regular expression takes a millisecond, and most errors are not the broker's.
    guard let text = Self.explanation(in: detail) else { return crash }
    if let match = text.prefixMatch(
      of: #/(?:(configure|read|write) )?access to (queue|exchange|topic|vhost) '/#)
    {
      return .permissionDenied(match.1.map { String($0) }, object: String(match.2))
    }
    if let match = text.prefixMatch(of: #/invalid (?:arg|property) '([^']+)'/#) {
      return .invalidProperty(String(match.1))
    }
    if let match = text.prefixMatch(of: #/delivery acknowledgement .* Timeout value used: ([1-9][0-9]*) ms/#)
    {
      return Int64(match.1).map { .consumerTimeout(.milliseconds($0)) }
    }
    if let mismatch = PropertyMismatch(text) { return .mismatch(mismatch) }
    return switch text {
    case #/Feature `/#: .deprecatedFeature
    case #/(queue|exchange) name 'amq\./#: .reservedName
    case #/vhost /# where kind == .accessRefused: .missingVirtualHost
    case #/number of channels opened /#: .channelLimit
    case #/message size /#: .messageSizeLimit
    case #/cannot obtain access to /#: .singleActiveConsumer
    default: crash
    }
  }

  /// Whether the broker has ended the connection because of a request: it refuses that, or failed at it.
  package var isCausedByRequest: Bool {
    detail.hasPrefix("INTERNAL_ERROR") || detail.hasPrefix("NOT_ALLOWED")
  }

  /// The type of the queue that does not have an argument: "classic"; nil if a long name has cut the text.
  package var queueType: String? {
    detail.wholeMatch(of: #/.*rabbit_([a-z]+)_queue/#).map { String($0.1) }
  }

  package var mismatch: PropertyMismatch? { if case .mismatch(let it) = reason { it } else { nil } }
}

/// Whether the text begins with a match.
private func ~= (pattern: some RegexComponent, text: Substring) -> Bool {
  text.prefixMatch(of: pattern) != nil
}

/// A property in which an existing queue differs from its declaration.
package struct PropertyMismatch: Equatable, Sendable {
  /// "durable", "auto_delete", or an `x-` argument's name.
  package let property: String
  /// The queue's value in quotation marks, or "none"; nil if the text ends before it, because the queue has a long name.
  package let currentValue: String?

  /// Reads "inequivalent arg 'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'", or with "the
  /// value '5' of type 'signedint'" and "none" in place of values.
  fileprivate init?(_ text: Substring) {
    guard let match = text.prefixMatch(of: #/inequivalent arg '(.*?)' for /#) else { return nil }
    property = String(match.1)
    // A queue's name may contain the same text; the last match is the broker's.
    let current = #/.* but current is (?:the value )?(none|'.*?')(?: of type '.*?')?/#
    currentValue = text[match.range.upperBound...].wholeMatch(of: current).map { String($0.1) }
  }
}
