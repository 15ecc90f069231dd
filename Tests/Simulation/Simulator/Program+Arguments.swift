/// What a program's command line says about it.
extension Program {
  /// The queue that stories use as the target of `--then`, and that no worker consumes.
  static let outputQueue = "next"
  static let defaultMaxAttempts = 5
  private static let defaultQueue: String = "task_queue"

  var subcommand: String? { arguments.first }
  var isWorker: Bool { subcommand == "work" }
  /// Whether a worker with `--drain` has exited because the service that its tasks need seems to be down.
  var hasExitedForOutage: Bool {
    exitCode == ExitCode.temporaryFailure && has("--pause-after") && has("--drain")
  }
  /// Whether a worker hands several tasks to one command, which finishes them even after the worker reaches a limit.
  var isBatchOrResident: Bool { arguments.contains { $0 == "--batch" || $0.hasPrefix("--resident") } }
  /// Whether a worker publishes the output of its commands.
  var publishesOutput: Bool { has("--then", "--reply") }
  /// Whether a worker's output becomes a task for other workers, because `--then` names a work queue.
  var publishesTasks: Bool { value(of: "--then").map { $0 != Self.outputQueue } ?? false }
  /// Whether the program is `move` or `retry`.
  var movesTasks: Bool { subcommand == "move" || subcommand == "retry" }
  /// Whether a publisher waits for the completion of its tasks.
  var awaitsCompletions: Bool { subcommand == "publish" && arguments.contains { $0.hasPrefix("--wait") } }
  /// The arguments between the subcommand and the first option.
  var operands: [String] { Array(arguments.dropFirst().prefix { !$0.hasPrefix("-") }) }
  /// Whether a worker has no command, and takes one second for each dot in a task instead.
  var simulatesWork: Bool { isWorker && !has("--") }
  /// The queue of a worker or a publisher.
  var workQueue: String { value(of: "-q") ?? Self.defaultQueue }
  /// The value of `-j`.
  var concurrency: Int { number(of: "-j") ?? 1 }
  var maxAttempts: Int { number(of: "--max-attempts") ?? Self.defaultMaxAttempts }

  /// Returns whether a worker consumes a queue, as opposed to only publishing to it.
  func consumes(_ queue: BrokerQueue) -> Bool {
    queue.name == workQueue
      || (has(queue.name) && queue.name != value(of: "--then") && !queue.name.hasSuffix(".failed"))
  }

  /// Returns whether any of the words is among the arguments.
  func has(_ words: String...) -> Bool { arguments.contains(where: words.contains) }

  /// Returns the argument after an option.
  func value(of option: String) -> String? {
    guard let index = arguments.firstIndex(of: option), index + 1 < arguments.count else { return nil }
    return arguments[index + 1]
  }

  /// Returns the number after an option, without its unit.
  func number(of option: String) -> Int? {
    value(of: option).flatMap { Int($0.prefix(while: \.isNumber)) }
  }

  /// Returns the duration after an option, which must be in whole seconds.
  func time(of option: String) -> Time? { number(of: option).map { .seconds(Double($0)) } }
}
