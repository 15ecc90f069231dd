/// The results of a story that must be equal with the model and with RabbitMQ, and so contain nothing timed or random.
struct Outcome {
  /// The programs, in the order of their starts.
  var programs: [ProgramResult] = []
  /// The results of each task's runs in their order, by the task's id.
  var runs: [Int: [String]] = [:]
  /// The ready messages of each queue, by the queue's name.
  var queues: [String: [Message]] = [:]

  struct ProgramResult {
    var name: String
    var exitCode: Int32
    var errorOutput: String
  }

  /// A ready message, as its next consumer would see it.
  struct Message {
    /// The id of the task, or "-" for another message.
    var task: String
    var isRedelivered: Bool
    /// The headers in which the broker counts deliveries.
    var counts: [(name: String, count: Int)]

    var description: String {
      let notes = (isRedelivered ? ["redelivered"] : []) + counts.map { "\($0.name) \($0.count)" }
      return notes.isEmpty ? task : "\(task) (\(notes.joined(separator: ", ")))"
    }
  }

  var description: String {
    let programs = programs.map { program in
      "\(program.name): exit code \(program.exitCode)"
        + (Self.figures(in: program.errorOutput).map { ", \($0)" } ?? "")
    }
    let tasks = runs.sorted { $0.key < $1.key }.map { "task \($0.key): \($0.value.joined(separator: ", "))" }
    let queues = queues.sorted { $0.key < $1.key }.map { name, messages in
      "queue \(name): \(messages.isEmpty ? "empty" : messages.map(\.description).joined(separator: ", "))"
    }
    return (programs + tasks + queues).joined(separator: "\n")
  }

  /// Returns the figures of a worker's summary without its time and rate, such as "4 done, 2 parked".
  private static func figures(in errorOutput: String) -> Substring? {
    errorOutput.matches(of: #/workq: stopped after [^:]*: ([^;\n]*);/#).last?.1
  }
}

extension Outcome {
  /// Lets the broker requeue the deliveries of a story's programs, which must have ended, and returns the outcome.
  static func collect(from player: Player) -> Outcome {
    player.world.run(until: player.world.now + .seconds(1))
    var outcome = Outcome()
    outcome.programs = player.programs.map(\.program).map {
      ProgramResult(name: $0.name, exitCode: $0.exitCode, errorOutput: $0.errorText)
    }
    for task in player.ledger.inOrder where !task.runs.isEmpty {
      outcome.runs[task.id] = task.runs.map { "\($0.result ?? .interrupted)" }
    }
    for queue in player.broker.queuesInOrder where !queue.isStream {
      outcome.queues[queue.name] = queue.ready.map {
        Message(task: "\($0)", isRedelivered: $0.isRedelivered, counts: queue.countHeaders(ofReady: $0))
      }
    }
    return outcome
  }
}
