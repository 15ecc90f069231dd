/// How a story has ended, as far as it must be the same with RabbitMQ: no times, and nothing that is left to chance.
struct Outcome {
  /// The programs, in the order of their starts.
  var programs: [(name: String, exitCode: Int32, errorOutput: String)] = []
  /// How the runs of each task ended, in order.
  var runs: [Int: [String]] = [:]
  /// What waits in the queues.
  var queues: [String: [Message]] = [:]

  /// A waiting message, as its next consumer would see it.
  struct Message {
    var task: String
    var isRedelivered: Bool
    /// Headers of the broker's.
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

  /// The figures of a worker's summary without its time and rate: "4 done, 2 parked".
  private static func figures(in errors: String) -> Substring? {
    errors.matches(of: #/workq: stopped after [^:]*: ([^;\n]*);/#).last?.1
  }
}

extension Outcome {
  /// Takes it from a story whose programs have ended.
  init(_ player: Player) {
    // The broker still returns what they had.
    player.world.run(until: player.world.now + .seconds(1))
    programs = player.programs.map {
      ($0.program.name, $0.program.exitCode, String(decoding: $0.program.errorOutput, as: UTF8.self))
    }
    for task in player.ledger.inOrder where !task.runs.isEmpty {
      runs[task.id] = task.runs.map { $0.result.map { "\($0)" } ?? "interrupted" }
    }
    for queue in player.broker.queuesInOrder where !queue.isStream {
      queues[queue.name] = queue.ready.map { message in
        message.acquiredCount += 1
        defer { message.acquiredCount -= 1 }
        return Message(
          task: "\(message)", isRedelivered: message.isRedelivered, counts: queue.countHeaders(of: message))
      }
    }
  }
}
