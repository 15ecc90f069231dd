internal import AMQP
internal import SystemSupport

/// Why `workq publish` did not publish a task, or ended before the end of its input.
enum PublishError: Equatable {
  case broker(AMQPError)
  /// A write to stdout has failed.
  case output(SystemError)
  /// The spool cannot store tasks. The message is complete, and names the file.
  case spool(message: String)

  var brokerError: AMQPError? {
    guard case .broker(let error) = self else { return nil }
    return error
  }

  /// The reason, without the operation that has failed.
  var detail: String {
    switch self {
    case .broker(let error): error.detail
    case .output(let error): error.description
    case .spool(let message): message
    }
  }

  /// The operation and the reason: "cannot write to stdout: No space left on device".
  var sentence: String {
    switch self {
    case .broker(let error): error.fullDescription
    case .output: "cannot write to stdout: \(detail)"
    case .spool: "cannot use the spool: \(detail)"
    }
  }

  var exitStatus: ExitStatus {
    switch self {
    case .broker(let error): ExitStatus(error.kind)
    case .output: .ioError
    case .spool: .cannotCreate
    }
  }

  /// Whether a summary lists the tasks of both errors together; the operations may differ.
  func hasSameReason(as other: PublishError) -> Bool {
    brokerError?.kind == other.brokerError?.kind && detail == other.detail
  }
}
