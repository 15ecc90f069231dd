internal import AMQP
internal import WorkQueue

/// The exit codes of workq, which follow sysexits(3) as RabbitMQ's own tools do.
enum ExitStatus: Int32 {
  case ok = 0
  /// Tasks have failed, as when a worker with an exit option such as `--drain` has parked or dropped tasks.
  case tasksFailed = 1
  /// Some tasks of a batch were published, and some were not.
  case partiallyPublished = 3
  case usage = 64
  /// A task was refused because of the task itself.
  case dataError = 65
  case noInput = 66
  /// The broker is unreachable or accepts no connections at the moment, or the connection was lost.
  case unavailable = 69
  /// The program has a bug, or the broker has sent something unexpected.
  case software = 70
  /// The spool or another output file cannot be written.
  case cannotCreate = 73
  case ioError = 74
  /// The broker did not respond in time, or refuses a request at the moment.
  case temporaryFailure = 75
  case accessRefused = 77
  /// A required queue does not exist, or exists with other properties.
  case configuration = 78

  init(_ kind: InputError.Kind) {
    switch kind {
    case .unreadable: self = .noInput
    case .resourceShortage: self = .temporaryFailure
    case .malformed, .tooLarge: self = .dataError
    }
  }

  init(_ kind: AMQPError.Kind) {
    self =
      switch kind {
      case .badAddress: .usage
      case .badFile: .noInput
      case .unresolvable, .unreachable, .noBroker, .tls, .connectionLost, .connectionRefused: .unavailable
      case .timedOut, .interrupted, .locked, .resourceShortage, .unavailable: .temporaryFailure
      case .accessRefused: .accessRefused
      case .notFound, .preconditionFailed, .unsupported, .unsafeToRead: .configuration
      case .unroutable, .invalidMessage, .tooLarge: .dataError
      case .protocolViolation, .systemCall: .software
      }
  }
}
