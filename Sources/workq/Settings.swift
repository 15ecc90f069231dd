internal import WorkQueue

/// The values of all options and operands of a command line, with their defaults.
struct Settings: Equatable {
  var connection: ConnectionSettings = ConnectionSettings()
  var output: OutputSettings = OutputSettings()
  var publish: PublishSettings = PublishSettings()
  var call: CallSettings = CallSettings()
  var work: WorkSettings = WorkSettings()
  var status: StatusSettings = StatusSettings()
  var queueFamily: QueueFamilySettings = QueueFamilySettings()
  var peek: PeekSettings = PeekSettings()
  var move: MoveSettings = MoveSettings()
  /// The tasks that `--id`, `--grep` and `--match` choose, and the `--count` of a move.
  var filter: TaskFilter = TaskFilter()
  /// Whether `--all-queues` was given.
  var selectsAllQueues: Bool = false
  /// The time between two readings of `--watch`, or nil if the option was not given.
  var watchInterval: Duration?
  /// Whether `failed` and `peek` print a line for each task.
  var listsTasks: Bool = false
  var declare: DeclareSettings = DeclareSettings()
  var purge: PurgeSettings = PurgeSettings()
  var control: ControlSettings = ControlSettings()
  var wait: WaitSettings = WaitSettings()
  /// The arguments that are not options, such as the words of a task, the names of queues, or a command.
  var operands: [String] = []
  /// Where the options stood among the operands.
  var layout: ArgumentLayout = ArgumentLayout()
  /// The values of `--queue` that a later value has replaced.
  var replacedQueues: [String] = []
  /// Warnings about a command line that is run despite them.
  var warnings: [String] = []
  /// Warnings that are printed even with `--quiet`.
  var unsuppressedWarnings: [String] = []
  /// Notes about a valid command line that may be meant differently, which are printed only at a terminal.
  var terminalNotes: [String] = []
  /// The text, such as the help or the version, that is printed instead of running the subcommand.
  var textToPrint: String?
}
