internal import CRabbitMQ
internal import SystemSupport

/// What went wrong between us and the broker: the kind of error, the operation, and the reason.
package struct AMQPError: Error, Equatable, Sendable {
  /// Error handling depends on the kind alone.
  package enum Kind: Equatable, Sendable {
    /// The broker's URL is malformed.
    case badAddress
    /// The host name has no address.
    case unresolvable
    /// Nothing answered there in time.
    case unreachable
    /// This machine is short of descriptors or memory.
    case resourceShortage
    /// A system call that should not fail has failed, and not because of a shortage.
    case systemCall
    /// The peer is not an AMQP broker, or not ready yet.
    case noBroker
    /// TLS could not be set up, or one side does not trust the other.
    case tls
    /// A file cannot be read, or has the wrong content: one that TLS needs, or an input.
    case badFile
    /// No reply in time on an open connection.
    case timedOut
    /// A signal ended the wait for a reply.
    case interrupted
    /// The connection was lost, or the broker closed it (a shutdown).
    case connectionLost
    /// The broker accepts no connection from us for now: a limit on connections is reached, or the virtual host is
    /// down.
    case connectionRefused
    /// The broker refuses a request on an open connection for now: a limit is reached, or the queue has no majority
    /// or is on a node that is down.
    case unavailable
    /// The broker refuses this user, password, virtual host or operation (403, 530).
    case accessRefused
    /// No such queue or exchange (404).
    case notFound
    /// The queue exists with other properties, or a condition of the broker is not met (406).
    case preconditionFailed
    /// Another connection has exclusive use of it, for now (403, 405).
    case locked
    /// A task is unroutable (312).
    case unroutable
    /// The broker refuses a task for what it is (406).
    case invalidMessage
    /// The broker does not support this for the queue's type (540), or no longer at all (541).
    case unsupported
    /// The task or one of its properties is larger than the protocol or the broker allows.
    case tooLarge
    /// A violation of the protocol: a bug, in workq or in the broker.
    case protocolViolation
  }

  package let kind: Kind
  /// The operation, as a phrase: "connect", "declare queue 'task_queue'".
  package let operation: String
  /// Why it failed, in the broker's own text if it sent one.
  package let detail: String
  /// "cannot connect: connection refused".
  package var fullDescription: String { "cannot \(operation): \(detail)" }

  /// The `operation` of an error that `basic.publish` has caused.
  package static var publishOperation: String { "publish" }

  /// Whether `basic.publish` has caused the error, as opposed to a request about a queue or the connection.
  package var isFromPublish: Bool { operation == Self.publishOperation }

  package init(_ kind: Kind, operation: String, detail: String) {
    self.kind = kind
    self.operation = operation
    self.detail = detail
  }

  /// A system call failed with the errno `code`; `kind` is used unless the reason is a shortage.
  package init(errno code: Int32, kind: Kind, operation: String) {
    let cause = SystemError(code: code)
    self.init(cause.isShortage ? .resourceShortage : kind, operation: operation, detail: cause.description)
  }

  /// A status below zero, as rabbitmq-c's functions return it.
  init(libraryStatus status: Int32, operation: String) {
    unsafe self.init(
      .protocolViolation, operation: operation, detail: String(cString: amqp_error_string2(status)))
  }

  /// The broker sent something that the protocol does not allow at this point.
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
      .connectionRefused,
      .unavailable, .locked,
    ].contains(self)
  }

  /// Whether a later attempt may succeed, at the latest when somebody has corrected a password, a permission or a
  /// certificate: the error is not about the task or its queue.
  package var isRecoverable: Bool { isTransient || [.tls, .badFile, .accessRefused].contains(self) }

  /// Whether a queue cannot be used until somebody has corrected it, or a permission.
  package var isQueueMisconfiguration: Bool {
    [.accessRefused, .preconditionFailed, .unsupported].contains(self)
  }
}

extension AMQPError {
  /// Why none of several nodes accepted a connection: the kind is that of the last transient error, or else of the last
  /// error, because a permanent error of one node does not make the others useless.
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
