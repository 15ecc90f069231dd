/// The definition of a subcommand, with its help, its options and the function that runs it.
struct Subcommand {
  /// The arguments that a subcommand takes besides its options.
  enum Operands {
    /// A list of arguments with this name in the help, whose length is unlimited if `atMost` is nil.
    case list(String, atMost: Int?)
    /// The words of a task, or a single dash for stdin.
    case taskWords
    /// An optional queue, followed by the id of a task.
    case queueAndTaskID
    /// Two queues.
    case sourceAndDestination
    /// An optional queue, followed by `--` and a command.
    case workerCommand
    /// Queues, and a command after `--`.
    case queuesAndCommand
  }

  /// A group of subcommands in the help, whose raw value is its heading.
  enum Section: String, CaseIterable {
    case core = "Subcommands"
    case inspection = "See what is going on"
    case tasks = "Correct tasks"
    case scripts = "Wait for workers"
  }

  /// An entry of the table of subcommands.
  private struct Entry {
    let name: String
    let section: Section
    let make: @Sendable () -> Subcommand
  }

  let name: String
  /// A one-line description, which is an imperative without a full stop.
  let summary: String
  let operands: Operands
  /// Example command lines for the help, each with a remark.
  let examples: String
  /// The paragraphs of the long help, one on each line, in the markup of `HelpMarkup`.
  let description: String
  /// Builds the subcommand's own options, which do not include `Invocation.commonOptionGroups`.
  let optionGroups: () -> [OptionGroup]
  /// Checks the settings after all arguments are parsed, and throws if options contradict each other.
  ///
  /// The closure may also change the settings. In particular, it adds warnings and notes about options that have no
  /// effect or may be meant differently.
  var validate: (inout Settings) throws(UsageError) -> Void = { _ in }
  let run: (Settings) throws -> Void

  /// All subcommands, in the order of the help.
  ///
  /// A subcommand is built only when it is needed, because building its options takes time.
  private static let table: [Entry] = [
    Entry(name: "publish", section: .core) { Publish.subcommand },
    Entry(name: "work", section: .core) { Work.subcommand },
    Entry(name: "declare", section: .core) { Declare.subcommand },
    Entry(name: "purge", section: .core) { Purge.subcommand },
    Entry(name: "status", section: .inspection) { Status.subcommand },
    Entry(name: "peek", section: .inspection) { Peek.subcommand },
    Entry(name: "failed", section: .inspection) { Failed.subcommand },
    Entry(name: "ps", section: .inspection) { ProcessList.subcommand },
    Entry(name: "retry", section: .tasks) { Retry.subcommand },
    Entry(name: "move", section: .tasks) { Move.subcommand },
    Entry(name: "cancel", section: .tasks) { Cancel.subcommand },
    Entry(name: "wait", section: .scripts) { Wait.subcommand },
    Entry(name: "call", section: .scripts) { Call.subcommand },
    Entry(name: "pause", section: .scripts) { Pause.subcommand },
  ]

  static var names: [String] { table.map(\.name) }
  static var all: [Subcommand] { table.map { $0.make() } }

  static func all(in section: Section) -> [Subcommand] {
    table.filter { $0.section == section }.map { $0.make() }
  }

  static func named(_ name: String) -> Subcommand? { table.first { $0.name == name }?.make() }

  /// Whether the arguments after `--` are a command to run.
  var takesCommand: Bool {
    switch operands {
    case .workerCommand, .queuesAndCommand: true
    case .list, .taskWords, .queueAndTaskID, .sourceAndDestination: false
    }
  }

  /// The usage line without the program's name, such as `peek [options] [queue]`.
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

  /// The subcommand's own options, followed by the options that all subcommands have.
  var options: [Option] { (optionGroups() + Invocation.commonOptionGroups).flatMap(\.options) }
}
