internal import CRabbitMQ

/// Interprets the reply texts of `channel.close` and `connection.close`, which no other file does.
///
/// 1. The patterns match the texts of RabbitMQ 3.10 to 4.3, which `ReasonTests` lists. For any other text, the reply
///    code alone decides.
/// 2. RabbitMQ shortens a text to 255 bytes, or from 4.0.5 on to 255 characters (see `UnencodableReply`), and most texts
///    contain names that users choose. So the patterns match the beginning of a text wherever they can, because a name
///    can neither imitate the beginning nor push it out of the text.
extension AMQPError {
  /// Creates the error for a `channel.close` or `connection.close` from the broker.
  ///
  /// The text is reduced to one line without control characters, because it may contain Erlang terms with newlines, and
  /// data from clients.
  init(replyCode code: UInt16, replyText text: String, operation: String) {
    // A missing queue skips the parsing below, because `workq status` inspects dozens of queues, most of which do not
    // exist.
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

  /// Returns what follows the name of the reply code, such as "no queue 'q' in vhost '/'", or nil if nothing follows.
  private static func explanation(in reply: String) -> Substring? {
    reply.firstRange(of: " - ").map { reply[$0.upperBound...] }
  }

  /// Classifies an error by its reply code and the explanation in its text.
  ///
  /// The code alone is ambiguous. 404 stands for a missing queue and for a queue whose node is down, and 530 stands for
  /// a missing virtual host and for a limit on connections.
  private static func kind(replyCode code: UInt16, explanation text: Substring) -> Kind {
    switch (Int32(code), text) {
    case (AMQP_CONNECTION_FORCED, _): .connectionLost
    case (AMQP_CONTENT_TOO_LARGE, _): .tooLarge
    // The text is "queue 'q' in vhost '/' in exclusive use".
    case (AMQP_ACCESS_REFUSED, #/queue '/#): .locked
    case (AMQP_ACCESS_REFUSED, _): .accessRefused
    // A text that begins with the queue is, for example, "queue 'q' in vhost '/' has crashed and failed to restart".
    case (AMQP_NOT_FOUND, #/home node '|failed to perform operation on |queue '/#): .unavailable
    case (AMQP_NOT_FOUND, _): .notFound
    // The text is "cannot obtain access to locked queue 'q' […] not supported by quorum queues with single active
    // consumer".
    case (AMQP_RESOURCE_LOCKED, #/cannot obtain access to /#): .unsupported
    case (AMQP_RESOURCE_LOCKED, _): .locked
    // The second pattern matches "Queue q in vhost / is down. […] Refusing to force-delete.". The third is LavinMQ's.
    case (AMQP_PRECONDITION_FAILED, #/cannot declare queue |Queue |Server low on disk space/#): .unavailable
    // Streams are the only queues that do not support consumer priorities.
    case (AMQP_PRECONDITION_FAILED, #/invalid arg 'x-priority'/#): .unsupported
    case (AMQP_PRECONDITION_FAILED, #/message size /#): .tooLarge
    case (AMQP_PRECONDITION_FAILED, _): .preconditionFailed
    case (AMQP_RESOURCE_ERROR, _): .unavailable
    case (AMQP_NOT_ALLOWED, _) where isConnectionRefusal(text): .connectionRefused
    case (AMQP_NOT_ALLOWED, #/number of channels opened /#): .unavailable
    // The broker still has the old consumer on this connection, so a new connection solves the problem.
    case (AMQP_NOT_ALLOWED, #/attempt to reuse consumer tag /#): .connectionLost
    case (AMQP_NOT_ALLOWED, _): .accessRefused
    case (AMQP_NOT_IMPLEMENTED, _): .unsupported
    case (AMQP_INTERNAL_ERROR, _) where isConnectionRefusal(text): .connectionRefused
    case (AMQP_INTERNAL_ERROR, #/Feature `/#): .unsupported
    case (AMQP_INTERNAL_ERROR, _) where text.hasSuffix(" the corresponding feature flag is disabled"):
      .unsupported
    // These texts mean that the queue has no majority. Other internal errors count as a lost connection, because they
    // close the connection and are usually temporary.
    case (AMQP_INTERNAL_ERROR, #/(Cannot|Could not|failed to) (declare|delete) |Could not set leader /#),
      (AMQP_INTERNAL_ERROR, #/Cannot get a message from queue '|Stream coordinator unavailable |queue '/#),
      (AMQP_INTERNAL_ERROR, #/(timed out|failed) consuming |The operation to delete the queue /#):
      .unavailable
    case (AMQP_INTERNAL_ERROR, _): .connectionLost
    default: .protocolViolation
    }
  }

  /// Returns whether the text says that a limit on connections is reached, or that the virtual host is down.
  ///
  /// Such a text may be "access to vhost '/' refused for user 'u'" with a reason after a colon. Without a reason, that
  /// text means that the user lacks the permission.
  private static func isConnectionRefusal(_ text: Substring) -> Bool {
    text.hasPrefix("connection refused")
      || text.wholeMatch(of: #/access to vhost '.*' refused for user '.*': .*[^']/#) != nil
  }

  /// What is known about an error beyond its `kind`; the enum is indirect to keep errors small.
  package indirect enum Reason: Equatable, Sendable {
    /// The user lacks a permission on an object, such as a "queue" or a "vhost".
    ///
    /// The permission is "configure", "read" or "write", or nil if the text names none.
    case permissionDenied(String?, object: String)
    /// The name of the queue or exchange begins with "amq.".
    case reservedName
    case missingVirtualHost
    case channelLimit
    case messageSizeLimit
    /// A message's user ID is not that of the login, whose user lacks the tag `impersonator`.
    case foreignUserID
    /// The broker no longer permits a feature, or will soon stop permitting it.
    case deprecatedFeature
    /// The queue has a single active consumer, so that other clients cannot read it.
    case singleActiveConsumer
    /// The queue is a stream, from which a worker cannot consume.
    case stream
    /// The queue's type does not support the named argument or property, or its value.
    case invalidProperty(String)
    /// An existing queue differs from its declaration.
    case mismatch(PropertyMismatch)
    /// The broker has waited this long for an ack, and has given up.
    case consumerTimeout(Duration)
    /// The queue was deleted while workq was reading it.
    case vanishedQueue
    /// A queue with the name of a delay queue lacks the arguments of one.
    case plainDelayQueue
    /// An exchange other than the default exchange has no binding that matches a task.
    case missingBinding
    /// An error in the broker ended the connection.
    case internalError
    /// The broker has closed the connection, as at its shutdown or for an operator.
    case connectionForced
  }

  /// The reason with which workq has made the error, or else the one in the broker's text, if that text is a known one.
  package var reason: Reason? {
    if let storedReason { return storedReason }
    if detail.hasPrefix("CONNECTION_FORCED") { return .connectionForced }
    let fallback: Reason? = detail.hasPrefix("INTERNAL_ERROR") ? .internalError : nil
    // Most errors do not come from the broker. They return here, because the first use of a regular expression takes a
    // millisecond.
    guard let text = Self.explanation(in: detail) else { return fallback }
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
    case #/user_id property /#: .foreignUserID
    case #/message size /#: .messageSizeLimit
    case #/cannot obtain access to /#: .singleActiveConsumer
    default: fallback
    }
  }

  /// Whether the broker has closed the connection because it refused a request, or failed to carry it out.
  package var isCausedByRequest: Bool {
    detail.hasPrefix("INTERNAL_ERROR") || detail.hasPrefix("NOT_ALLOWED")
  }

  private static let unencodableReplyPrefix: String = "INTERNAL_ERROR, probably because "

  /// Whether the error probably stands for an `UnencodableReply`; its detail then ends with the remedy.
  package var mayBeCausedByName: Bool { detail.hasPrefix(Self.unencodableReplyPrefix) }

  /// Adds a cause to an `INTERNAL_ERROR` that the name of one of the queues, or of their virtual host, may have caused.
  func explained(byUnansweredQueues queues: [String], in vhost: String, on serverVersion: String) -> AMQPError
  {
    // RabbitMQ joins both names with an underscore to name the Raft cluster (`rabbit_queue_type_util`; `NameCollisionTests`).
    if detail.hasSuffix(": cluster_not_formed"), ([vhost] + queues).contains(where: { $0.contains("_") }) {
      return with(
        detail:
          "\(detail); if this lasts, choose another name, because a quorum queue in another virtual host may "
          + "have the same internal name, VHOST_QUEUE")
    }
    guard detail == "INTERNAL_ERROR", let version = BrokerVersion(serverVersion: serverVersion) else {
      return self
    }
    let replies: [UnencodableReply] = queues.compactMap {
      UnencodableReply(aboutQueue: $0, in: vhost, on: version)
    }
    guard let reply = replies.first else { return self }
    // The reason is stored, because the name in the new detail could imitate another text of the broker.
    return AMQPError(
      kind, operation: operation, detail: Self.unencodableReplyPrefix + reply.cause, reason: reason)
  }

  /// Whether an error of a log-in is about the credentials, whereas one about the virtual host is `NOT_ALLOWED`.
  var blamesCredentials: Bool { detail.hasPrefix("ACCESS_REFUSED") }

  /// Whether the broker has refused a request because it takes the queue's node to be down.
  package var blamesHomeNode: Bool { detail.hasPrefix("NOT_FOUND - home node '") }

  /// Whether the broker may have failed only because a queue that another client is creating has no process yet.
  ///
  /// Up to RabbitMQ 4.0, `basic.consume` then crashes its channel, which gives an `INTERNAL_ERROR` without a text.
  package var mayBeCausedByStartingQueue: Bool {
    if detail.hasPrefix("INTERNAL_ERROR") { return detail == "INTERNAL_ERROR" || detail.contains("noproc") }
    return blamesHomeNode || detail.hasPrefix("NOT_FOUND - failed to perform operation on ")
  }

  /// The queue type that the broker names when it refuses an argument.
  ///
  /// The type is at the end of the text, so this is nil if the broker has shortened the text because of a long name.
  package var queueType: QueueType? {
    detail.wholeMatch(of: #/.*rabbit_([a-z]+)_queue/#).map { QueueType(rawValue: String($0.1)) }
  }

  /// How the existing queue differs from its declaration, if that is the reason for the error.
  package var mismatch: PropertyMismatch? {
    guard case .mismatch(let mismatch) = reason else { return nil }
    return mismatch
  }
}

/// Lets a regular expression in a `case` match the beginning of a text.
private func ~= (pattern: some RegexComponent, text: Substring) -> Bool {
  text.prefixMatch(of: pattern) != nil
}

/// A property in which an existing queue differs from its declaration.
package struct PropertyMismatch: Equatable, Sendable {
  /// The name of the property, which is "durable", "auto_delete" or the name of an `x-` argument.
  package let property: String
  /// The existing queue's value in quotation marks, or "none".
  ///
  /// This is nil if the broker has shortened its text before the value, which happens when the queue has a long name.
  package let currentValue: String?

  /// Parses a text such as "inequivalent arg 'durable' for queue 'q' in vhost '/': received 'false' but current is
  /// 'true'".
  ///
  /// A value may also be written as "the value '5' of type 'signedint'", or as "none".
  fileprivate init?(_ text: Substring) {
    guard let match = text.prefixMatch(of: #/inequivalent arg '(.*?)' for /#) else { return nil }
    property = String(match.1)
    // The pattern takes the last " but current is ", because the queue's name may contain these words, too.
    let current = #/.* but current is (?:the value )?(none|'.*?')(?: of type '.*?')?/#
    currentValue = text[match.range.upperBound...].wholeMatch(of: current).map { String($0.1) }
  }
}
