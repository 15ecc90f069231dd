internal import AMQP
internal import WorkQueue

/// An error that ends the program with an exit code and a one-line message.
struct Failure: Error {
  let status: ExitStatus
  let message: String
  /// The code that the process exits with.
  ///
  /// This is the raw value of `status`, unless workq passes on the exit status of a command that was run.
  let exitCode: Int32
  /// Whether `--quiet` hides the message, because cron would otherwise mail the same line after every run.
  var obeysQuiet: Bool = false

  init(_ status: ExitStatus, exitCode: Int32? = nil, message: String) {
    self.status = status
    self.message = message
    self.exitCode = exitCode ?? status.rawValue
  }

  /// Creates the failure for an AMQP error, with the broker's address, the operation, the reason and a hint.
  init(_ error: AMQPError, at location: String) {
    let hint = Self.hint(for: error).map { " (\($0))" } ?? ""
    self.init(ExitStatus(error.kind), message: "\(location): \(error.fullDescription)\(hint)")
  }

  /// Creates the failure for signal handling that cannot be set up.
  ///
  /// The message begins with the broker's address, as the messages for AMQP errors do.
  init(_ error: SignalSetupError, at location: String) {
    let message = "\(location): cannot \(SignalSetupError.operation): \(error.cause.description)"
    if error.cause.isShortage {
      self.init(.temporaryFailure, message: "\(message) (\(Self.shortageHint))")
    } else {
      self.init(.software, message: message)
    }
  }

  /// Prints the failure on stderr, and with `--json` also on stdout.
  func report(to console: Console) {
    let text: String = message.withoutPasswords
    if !obeysQuiet || !console.isQuiet { console.error(text, exitCode: exitCode) }
    if console.isJSON { console.print([.error: text, .code: exitCode]) }
  }

  private static let shortageHint: String = "try again later, or raise the limit: ulimit -n"

  /// Returns what the user can do about an error, or nil if there is no general advice.
  static func hint(for error: AMQPError) -> String? {
    switch error.kind {
    case .unreachable: "is RabbitMQ running there? to use another broker, set --url or WORKQ_URL"
    case .resourceShortage: shortageHint
    case .noBroker:
      "is this the AMQP port, usually 5672, or 5671 for amqps? to use another broker, set --url or WORKQ_URL"
    case .unresolvable: "check the host in --url or WORKQ_URL"
    case .accessRefused: accessHint(for: error)
    case .notFound where error.isFromPublish:
      "check the exchange's name; workq does not create exchanges"
    case .notFound where error.reason == .vanishedQueue:
      "if it had auto-delete, see EFFECT ON THE QUEUE in 'man workq-peek'"
    case .notFound: "check the name; to create a queue, use 'workq declare'"
    case .preconditionFailed where error.reason == .plainDelayQueue:
      "rescue them with 'workq move', then delete it with 'workq purge --delete'"
    case .preconditionFailed where error.mismatch != nil:
      "use the queue as it is, or delete it and declare it again"
    case .preconditionFailed: nil
    case .connectionLost where error.mayBeCausedByName: nil
    case .connectionLost, .timedOut, .unavailable: "try again later"
    case .connectionRefused: "the broker accepts no new connections at the moment; try again later"
    case .locked: "another connection is using it exclusively; try again later"
    case .unroutable: "check the exchange's bindings and the routing key"
    case .unsupported:
      switch error.reason {
      case .deprecatedFeature: "this broker no longer allows it"
      case .singleActiveConsumer: "a queue with a single active consumer cannot be inspected"
      case .stream: nil
      default: "this type of queue does not support it"
      }
    case .unsafeToRead: "first move all its tasks to another queue, with 'workq move'"
    case .invalidMessage, .tooLarge: messageSizeHint(for: error)
    case .badAddress, .badFile, .tls, .interrupted, .protocolViolation, .systemCall: nil
    }
  }

  /// Returns the hint for a refused login or a missing permission.
  private static func accessHint(for error: AMQPError) -> String {
    switch error.reason {
    case .reservedName: "names that begin with 'amq.' are reserved for the broker; use another name"
    case .missingVirtualHost: "check the virtual host in the URL or --vhost"
    // RabbitMQ's text names configure even in the versions that accept any permission; see `ForbiddenQueueTests`.
    case .permissionDenied("configure", _) where error.isFromPassiveDeclare:
      "an administrator can grant a permission for this queue: any one is enough to inspect it, but RabbitMQ "
        + "4.2.6 and 4.3.0 need configure"
    case .permissionDenied(let right, let object):
      permissionHint(right: right, object: object)
    default: "check the user, the password, the virtual host, and the user's permissions there"
    }
  }

  private static func permissionHint(right: String?, object: String) -> String {
    let verb = right == "write" ? "write to" : (right ?? "use")
    let noun = object == "vhost" ? "virtual host" : object
    return "the user has no permission to \(verb) this \(noun); an administrator can grant it"
  }

  /// Returns a hint that names the broker's limit on the size of a message, or nil if the error has another reason.
  static func messageSizeHint(for error: AMQPError) -> String? {
    guard error.reason == .messageSizeLimit else { return nil }
    return "see max_message_size in rabbitmq.conf; the default is 16 MiB in RabbitMQ 4, and 128 MiB in 3.x"
  }
}

extension AMQPError {
  /// The end of a message about a task that an exchange cannot route; empty for any other error.
  var bindingHintSuffix: String {
    kind == .unroutable && reason == .missingBinding
      ? " (no binding matches; \(Suggestion.bindingAdvice))" : ""
  }

  /// The detail for a summary or an event, which have no hints, except for tasks that must be rescued.
  var detailWithRemedy: String {
    guard kind == .preconditionFailed, reason == .plainDelayQueue, let hint = Failure.hint(for: self) else {
      return detail
    }
    return "\(detail) (\(hint))"
  }
}
