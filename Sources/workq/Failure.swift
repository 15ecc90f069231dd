internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Why a command fails: an exit code, and a message of one line.
struct Failure: Error {
  let status: ExitStatus
  let message: String
  /// That of the status, or the exit status of a command, which is then ours.
  let exitCode: Int32

  init(_ status: ExitStatus, exitCode: Int32? = nil, message: String) {
    (self.status, self.message, self.exitCode) = (status, message, exitCode ?? status.rawValue)
  }

  /// An error at a broker: its address, the operation, the reason, and what to do.
  init(_ error: AMQPError, at location: String) {
    let hint = Self.hint(for: error).map { " (\($0))" } ?? ""
    self.init(ExitStatus(error.kind), message: "\(location): \(error.fullDescription)\(hint)")
  }

  /// Signals cannot be caught; like other messages, this one begins with the broker's address.
  init(_ error: SignalSetupError, at location: String) {
    let message = "\(location): cannot \(SignalSetupError.operation): \(error.cause.description)"
    if error.cause.isShortage {
      self.init(.temporaryFailure, message: "\(message) (\(Self.shortageHint))")
    } else {
      self.init(.software, message: message)
    }
  }

  private static let shortageHint = "try again later, or raise the limit: ulimit -n"

  /// What to do.
  static func hint(for error: AMQPError) -> String? {
    switch error.kind {
    case .unreachable: "is RabbitMQ running there? to use another broker, set --url or WORKQ_URL"
    case .resourceShortage: shortageHint
    case .noBroker:
      "is this the AMQP port, usually 5672, or 5671 for amqps? to use another broker, set --url or WORKQ_URL"
    case .unresolvable: "check the host in --url or WORKQ_URL"
    case .accessRefused: accessHint(for: error.reason)
    case .notFound where error.isFromPublish:
      "check the exchange's name; workq does not create exchanges"
    case .notFound: "check the name; to create a queue, use 'workq declare'"
    case .preconditionFailed: "use the queue as it is, or delete it and declare it again"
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
    case .invalidMessage, .tooLarge: messageSizeHint(for: error)
    case .badAddress, .badFile, .tls, .interrupted, .protocolViolation, .systemCall: nil
    }
  }

  private static func accessHint(for reason: AMQPError.Reason?) -> String {
    switch reason {
    case .reservedName: "names that begin with 'amq.' are reserved for the broker; use another name"
    case .missingVirtualHost: "check the virtual host in the URL or --vhost"
    case .permissionDenied(let right, let object):
      "the user has no permission to \(right == "write" ? "write to" : right ?? "use") this "
        + "\(object == "vhost" ? "virtual host" : object); an administrator can grant it"
    default: "check the user, the password, the virtual host, and the user's permissions there"
    }
  }

  /// The default limit on a task's size, and where it is set; nil when the error is another.
  static func messageSizeHint(for error: AMQPError) -> String? {
    guard error.reason == .messageSizeLimit else { return nil }
    return "see max_message_size in rabbitmq.conf; the default is 16 MiB in RabbitMQ 4, and 128 MiB in 3.x"
  }
}

/// The exit codes: sysexits(3), as RabbitMQ's own tools use them.
enum ExitStatus: Int32 {
  case ok = 0
  /// A bounded worker has parked or dropped tasks.
  case tasksFailed = 1
  /// Some tasks of a batch were published, and some were not.
  case partiallyPublished = 3
  case usage = 64
  /// A task was refused because of the task itself.
  case dataError = 65
  case noInput = 66
  /// No connection to the broker: it is unreachable, accepts none for now, or the connection was lost.
  case unavailable = 69
  /// A bug, or an unexpected reply from the broker.
  case software = 70
  /// The spool or another output file cannot be written.
  case cannotCreate = 73
  case ioError = 74
  /// A temporary failure: the broker did not reply in time, or refuses for now.
  case temporaryFailure = 75
  case accessRefused = 77
  /// A required queue does not exist, or exists with other properties.
  case configuration = 78

  init(_ kind: AMQPError.Kind) {
    self =
      switch kind {
      case .badAddress: .usage
      case .badFile: .noInput
      case .unresolvable, .unreachable, .noBroker, .tls, .connectionLost, .connectionRefused: .unavailable
      case .timedOut, .interrupted, .locked, .resourceShortage, .unavailable: .temporaryFailure
      case .accessRefused: .accessRefused
      case .notFound, .preconditionFailed, .unsupported: .configuration
      case .unroutable, .invalidMessage, .tooLarge: .dataError
      case .protocolViolation, .systemCall: .software
      }
  }
}
