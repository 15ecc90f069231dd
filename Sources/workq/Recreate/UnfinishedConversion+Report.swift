internal import AMQP
internal import WorkQueue

extension UnfinishedConversion {
  /// Says where the tasks are, and what brings them back.
  var message: String { remedy.map { "\(finding) (\($0))" } ?? finding }

  var finding: String {
    let tasks: String = taskCount.map { "has \(NumberFormat.taskCount($0))" } ?? "may have tasks"
    let place: String = "'\(temporaryName)' \(tasks)"
    return switch state {
    case .running: "\(place) of a running --recreate"
    case .interrupted: "\(place) of an unfinished --recreate"
    case .unidentified(let error):
      "\(place), and workq cannot tell whether that queue is part of '\(queue)': \(error.detail)"
    case .unreadable(let error): "\(place) of '\(queue)': \(error.fullDescription)"
    }
  }

  /// The advice, which is nil if the queue may be a user's own, whose tasks `--recreate` would take.
  var remedy: String? {
    // `--recreate` does not accept `--queue`, so a name that begins with a dash must come last, after `--`.
    let operand: String = Quoted.queueOperands([queue])
    let arguments: String =
      Quoted.looksLikeOption(queue) ? "... --recreate \(operand)" : "\(operand) ... --recreate"
    let command: String = "repeat: workq declare \(arguments)"
    return switch state {
    case .running: "after an interruption, \(command)"
    case .interrupted: "to finish it, \(command)"
    case .unidentified, .unreadable: nil
    }
  }
}
