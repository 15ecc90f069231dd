extension Command {
  /// What to run for a task, how the command gets the task, and how long the command may take.
  package struct Options: Equatable, Sendable {
    package enum Program: Equatable, Sendable {
      /// A program and its arguments, which no shell interprets.
      case arguments([[UInt8]])
      /// Each task is a command line for sh(1).
      case shell
    }

    /// How many tasks one process gets.
    package enum Mode: Equatable, Sendable {
      case perTask
      /// One process for each of the `--jobs` gets task after task.
      ///
      /// A process has at most `window` tasks without a result, and is replaced after `maxTasks` tasks.
      case resident(TaskFormat, window: Int, maxTasks: Int?)
      /// A process gets up to `size` tasks, and an incomplete batch starts after `wait`.
      case batch(TaskFormat, size: Int, wait: Duration)

      var tasksPerJob: Int {
        switch self {
        case .perTask: 1
        case .resident(_, let count, _), .batch(_, let count, _): count
        }
      }
    }

    /// What the placeholders in the arguments can stand for; see `Placeholders`.
    package enum Replacement: Equatable, Sendable {
      case body
      case bodyAndFields
    }

    /// What a worker with a terminal does if a command succeeds without reading its task; see `UnreadStdinRule`.
    package enum UnreadStdinResponse: Equatable, Sendable {
      /// The worker says so once, and continues.
      case note
      /// The worker keeps the task and stops, unless a command has read a task before.
      case stop
    }

    /// What a script needs that reads its stdin with the shell's `read`, which fails on a line without a newline.
    package struct NewlineRequirement: Equatable, Sendable {
      /// What the worker does if such a line has no newline.
      package enum Remedy: Equatable, Sendable {
        case append
        case park(reason: String)
      }

      /// Whether the script has a loop; otherwise it reads only the first line in this way.
      let coversAllLines: Bool
      let remedy: Remedy

      package init(coversAllLines: Bool, remedy: Remedy) {
        self.coversAllLines = coversAllLines
        self.remedy = remedy
      }

      /// Returns whether `read` would meet a line of a body that has no newline.
      func isViolated(by body: [UInt8]) -> Bool {
        let newline: UInt8 = UInt8(ascii: "\n")
        return !body.isEmpty && (coversAllLines ? body.last != newline : !body.contains(newline))
      }
    }

    package var program: Program = .arguments([])
    package var mode: Mode = .perTask
    /// Whether the body becomes the last argument.
    package var passesBodyAsArgument: Bool = false
    /// Which placeholders are replaced; nil leaves the arguments as they are.
    package var replacement: Replacement?
    /// Whether stdin has the body even if the body is in the arguments.
    ///
    /// By default stdin is empty in that case, because a command that prompts would take the task for the user's input.
    package var alsoPassesBodyOnStdin: Bool = false
    /// What the worker does if a command succeeds without reading its task from stdin, besides `unreadStdinReason`.
    package var unreadStdinResponse: UnreadStdinResponse?
    /// Why a task is parked if its successful command has not read it from stdin; nil if such a task is done.
    package var unreadStdinReason: String?
    /// Nil if the command can read any task from its stdin.
    package var newlineRequirement: NewlineRequirement?
    /// The command's environment without the task's variables, as `NAME=VALUE`.
    package var environment: [[UInt8]] = []
    /// The host, port and virtual host of the worker's broker; nil if the command gets the broker's URL.
    package var brokerLocation: String?
    /// Whether each process gets the URL of the worker's broker as `WORKQ_URL`, which `environment` must not have.
    package var needsBrokerURL: Bool = false
    package var outputMode: OutputMode = .passthrough
    /// The directory for output that is buffered until a task ends.
    package var temporaryDirectory: String = "/tmp"
    /// How long a task may take; nil means no limit.
    package var timeout: Duration?
    /// The time from SIGTERM to SIGKILL.
    package var killAfter: Duration = .seconds(10)

    package init() {}

    package var replacesPlaceholders: Bool { replacement != nil }

    /// Whether to find out if a command reads its task from stdin; see `ChildProcess.hasReadStdin`.
    var detectsUnreadStdin: Bool { unreadStdinResponse != nil || unreadStdinReason != nil }

    /// Whether the command finds the task's body on its stdin.
    var hasBodyOnStdin: Bool {
      guard program != .shell else { return false }
      let hasBodyInArguments = passesBodyAsArgument || replacesPlaceholders
      return alsoPassesBodyOnStdin || !hasBodyInArguments
    }
  }
}
