/// A subcommand: its help, its options, and what it does.
struct Subcommand {
  /// The arguments that it takes besides options.
  enum Operands {
    /// At most this number of arguments, with this name in the help; nil means any number.
    case list(String, atMost: Int?)
    /// The words of a task; a single dash is stdin.
    case taskWords
    /// The id of a task, and a queue before that.
    case queueAndTaskID
    /// Two queues.
    case sourceAndDestination
    /// A command, after `--`, and a queue before that.
    case workerCommand
    /// Queues, and a command after `--`.
    case queuesAndCommand
  }

  let name: String
  /// One line, an imperative without a full stop.
  let summary: String
  let operands: Operands
  /// Command lines, each with a remark.
  let examples: String
  /// Paragraphs, one on each line, with the markup of `HelpMarkup`.
  let description: String
  /// Its own options; all subcommands have those of `Invocation.commonOptionGroups`, too.
  let optionGroups: () -> [OptionGroup]
  /// Refuses options that contradict each other, and notes those without effect, and what may not be meant.
  var validate: (inout Settings) throws(UsageError) -> Void = { _ in }
  let run: (Settings) throws -> Void

  /// In the order of the help; each is made when it is needed, because its options take time.
  private static let table: [(name: String, make: @Sendable () -> Subcommand)] = [
    ("publish", { Publish.subcommand }), ("work", { Work.subcommand }), ("call", { Call.subcommand }),
    ("status", { Status.subcommand }), ("failed", { Failed.subcommand }), ("retry", { Retry.subcommand }),
    ("peek", { Peek.subcommand }), ("move", { Move.subcommand }), ("declare", { Declare.subcommand }),
    ("purge", { Purge.subcommand }), ("ps", { ProcessList.subcommand }), ("cancel", { Cancel.subcommand }),
    ("pause", { Pause.subcommand }),
  ]

  static var names: [String] { table.map(\.name) }
  static var all: [Subcommand] { table.map { $0.make() } }

  static func named(_ name: String) -> Subcommand? { table.first { $0.name == name }?.make() }

  /// The command line without the program's name: "work [options] [-- command [argument...]]".
  var usage: String {
    let operands: String =
      switch operands {
      case .list(let name, atMost: 1): "[\(name)]"
      case .list(let name, _): "[\(name)...]"
      case .taskWords: "[word...]"
      case .queueAndTaskID: "[queue] id"
      case .sourceAndDestination: "from to"
      case .workerCommand: "[[queue] -- command [argument...]]"
      case .queuesAndCommand: "[queue...] [-- command [argument...]]"
      }
    return "\(name) [options] \(operands)"
  }

  var options: [Option] { (optionGroups() + Invocation.commonOptionGroups).flatMap(\.options) }
}
