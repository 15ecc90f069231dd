internal import AMQP
internal import SystemSupport

/// The reason why a task of `workq publish` has failed, or why the command has stopped before the end of its input.
enum PublishError: Equatable {
  /// The broker or the connection has failed.
  case broker(AMQPError)
  /// A record of a list or table is not a valid task.
  case invalidRecord(reason: String)
  /// A task of `--wait` was published, and then parked or dropped.
  case taskFailed(reason: String)
  /// A write to stdout has failed.
  case output(SystemError)
  /// The spool cannot store tasks; the message is complete, and names the file.
  case spool(message: String)

  var brokerError: AMQPError? {
    guard case .broker(let error) = self else { return nil }
    return error
  }

  /// The reason, without the operation that has failed.
  var detail: String {
    switch self {
    case .broker(let error): error.detailWithRemedy
    case .output(let error): error.description
    case .invalidRecord(let text), .taskFailed(let text), .spool(let text): text
    }
  }

  /// The operation and the reason, as in "cannot write to stdout: No space left on device".
  var sentence: String {
    switch self {
    case .broker(let error): error.fullDescription
    case .invalidRecord, .taskFailed: detail
    case .output: "cannot write to stdout: \(detail)"
    case .spool: "cannot use the spool: \(detail)"
    }
  }

  var exitStatus: ExitStatus {
    switch self {
    case .broker(let error): ExitStatus(error.kind)
    case .invalidRecord: .dataError
    case .taskFailed: .tasksFailed
    case .output: .ioError
    case .spool: .cannotCreate
    }
  }

  /// Returns whether two errors differ at most in their operations, so that a summary lists their records together.
  func hasSameReason(as other: PublishError) -> Bool {
    brokerError?.kind == other.brokerError?.kind && detail == other.detail
  }
}
