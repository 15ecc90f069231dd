internal import CRabbitMQ
internal import SystemSupport

/// A failure in the communication with a broker, described by its kind, the operation and a detail.
package struct AMQPError: Error, Equatable, Sendable {
  /// The category of an error, which decides whether a later attempt may succeed; `reason` tells special cases apart.
  package enum Kind: Equatable, Sendable {
    /// The broker's URL is malformed.
    case badAddress
    /// The host name has no address.
    case unresolvable
    /// No address of the host accepted a TCP connection in time.
    case unreachable
    /// This machine is short of descriptors or memory.
    case resourceShortage
    /// A system call that should not fail has failed, and not because of a shortage.
    case systemCall
    /// The peer is not an AMQP broker, or not ready yet.
    case noBroker
    /// TLS could not be set up, or one side does not trust the other.
    case tls
    /// A file that TLS needs cannot be read, or has the wrong content.
    case badFile
    /// The broker has not responded in time on an open connection.
    case timedOut
    /// A signal ended the wait for the broker.
    case interrupted
    /// The connection was lost, or the broker closed it, for example at a shutdown.
    case connectionLost
    /// The broker refuses the connection for now, because a limit on connections is reached or the virtual host is
    /// down.
    case connectionRefused
    /// The broker refuses a request for now, because a limit is reached, or the queue has no majority or is on a node
    /// that is down.
    case unavailable
    /// The broker refuses this user, password, virtual host or operation (403, 530).
    case accessRefused
    /// The queue or exchange does not exist (404).
    case notFound
    /// The queue exists with other properties, or a condition of the broker is not met (406).
    case preconditionFailed
    /// Another connection has exclusive use of the queue for now (403, 405).
    case locked
    /// The broker has returned a task because no queue is bound for it (312).
    case unroutable
    /// The broker refuses a task because of the task's own content (406).
    case invalidMessage
    /// The broker does not support the operation for the queue's type (540), or no longer supports it at all (541).
    case unsupported
    /// workq refuses to read a queue, because the queue would drop the tasks that are requeued.
    case unsafeToRead
    /// The task or one of its properties is larger than the protocol or the broker allows.
    case tooLarge
    /// The protocol was violated, which is a bug in workq or in the broker.
    case protocolViolation
  }

  package let kind: Kind
  /// The operation that has failed, as a phrase such as "connect" or "declare queue 'task_queue'".
  package let operation: String
  /// Why the operation has failed, in the broker's own words if the broker sent any.
  package let detail: String
  /// The reason, if workq has found it out itself.
  let storedReason: Reason?
  /// The operation and the detail in one phrase, such as "cannot connect: connection refused".
  package var fullDescription: String { "cannot \(operation): \(detail)" }

  /// The `operation` of an error that `basic.publish` has caused.
  package static var publishOperation: String { "publish" }

  /// Whether `basic.publish` has caused the error, as opposed to a request about a queue or the connection.
  package var isFromPublish: Bool { operation == Self.publishOperation }

  /// How the `operation` of an error that a passive declare has caused begins.
  static var passiveDeclareOperation: String { "inspect queue" }

  package var isFromPassiveDeclare: Bool { operation.hasPrefix(Self.passiveDeclareOperation) }

  package init(_ kind: Kind, operation: String, detail: String, reason: Reason? = nil) {
    self.kind = kind
    self.operation = operation
    self.detail = detail
    storedReason = reason
  }

  /// Returns the error with other words, but the same kind and stored reason.
  package func with(operation: String? = nil, detail: String? = nil) -> AMQPError {
    AMQPError(
      kind, operation: operation ?? self.operation, detail: detail ?? self.detail, reason: storedReason)
  }

  /// Creates the error for a system call that has failed with the errno `code`.
  ///
  /// The error has the given `kind`, unless the cause is a shortage of descriptors or memory.
  package init(errno code: Int32, kind: Kind, operation: String) {
    let cause = SystemError(code: code)
    self.init(cause.isShortage ? .resourceShortage : kind, operation: operation, detail: cause.description)
  }

  /// Creates the error for a negative status that a function of rabbitmq-c has returned.
  init(libraryStatus status: Int32, operation: String) {
    unsafe self.init(
      .protocolViolation, operation: operation, detail: String(cString: amqp_error_string2(status)))
  }

  /// Returns the error for something from the broker that the protocol does not allow at this point.
  static func unexpected(_ what: String) -> AMQPError {
    AMQPError(.protocolViolation, operation: "read from the broker", detail: "it sent \(what)")
  }

  package var isTransient: Bool { kind.isTransient }
}

extension AMQPError.Kind {
  /// Whether a later attempt on a new connection may succeed.
  package var isTransient: Bool {
    [
      .unresolvable, .unreachable, .resourceShortage, .noBroker, .timedOut, .interrupted, .connectionLost,
      .connectionRefused, .unavailable, .locked,
    ].contains(self)
  }

  /// Whether a later attempt may succeed, at the latest after a password, a permission or a certificate is corrected.
  ///
  /// Such an error says nothing about the task or its queue.
  package var isRecoverable: Bool { isTransient || [.tls, .badFile, .accessRefused].contains(self) }

  /// Whether the queue cannot be used until its properties or a permission are corrected.
  package var isQueueMisconfiguration: Bool {
    [.accessRefused, .preconditionFailed, .unsupported].contains(self)
  }
}

extension AMQPError {
  /// Combines the errors of all nodes that were tried, when none has accepted a connection.
  ///
  /// The kind is taken from the last transient error, because a permanent error of one node does not make the other
  /// nodes useless. If no error is transient, the kind is taken from the last error. `failures` must not be empty.
  package init(combining failures: [(address: Address, error: AMQPError)]) {
    let last = failures[failures.count - 1].error
    guard failures.count > 1 else {
      self = last
      return
    }
    let details = failures.map { "\($0.address.location): \($0.error.detail)" }
    let kind = failures.last { $0.error.isTransient }?.error.kind ?? last.kind
    self.init(kind, operation: "connect to any of these brokers", detail: details.joined(separator: "; "))
  }
}
