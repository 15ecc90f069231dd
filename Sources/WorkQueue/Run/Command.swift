internal import AMQP
internal import Glibc
internal import SystemSupport

/// The command for the tasks, ready to be run any number of times.
package final class Command {
  /// What to run for a task, how it gets the task, and how long it may take.
  package struct Options: Equatable, Sendable {
    /// What is run.
    package enum Program: Equatable, Sendable {
      /// A program and its arguments, unchanged.
      case arguments([[UInt8]])
      /// Each task is a command line for sh(1).
      case shell
    }

    /// How many tasks one run gets.
    package enum Mode: Equatable, Sendable {
      case perTask
      /// Started once per job, and given task after task: at most `window` without a result, and `maxTasks` in all
      /// before it is replaced.
      case resident(TaskFormat, window: Int, maxTasks: Int?)
      /// Up to `size` tasks per run, which waits at most `wait` for them.
      case batch(TaskFormat, size: Int, wait: Duration)
    }

    package var program = Program.arguments([])
    package var mode = Mode.perTask
    /// Whether the body becomes the last argument.
    package var passesBodyAsArgument = false
    /// Whether placeholders in the arguments are replaced by the body; see `Placeholders`.
    package var replacesPlaceholders = false
    /// Whether stdin has the body although it is an argument.
    ///
    /// Otherwise it is empty then: a task must not answer the questions of a command.
    package var alsoPassesBodyOnStdin = false
    /// Whether to find out if a command reads its task from stdin.
    package var detectsUnreadStdin = false
    /// The command's environment except the task's variables, as NAME=VALUE.
    package var environment: [[UInt8]] = []
    /// Host, port and virtual host of the worker's broker; nil if the environment has its URL.
    package var brokerLocation: String?
    package var outputMode = OutputMode.passthrough
    /// The directory for output that is kept until a task ends.
    package var temporaryDirectory = "/tmp"
    /// How long a task may take; nil means no limit.
    package var timeout: Duration?
    /// The time from TERM to KILL.
    package var killAfter = Duration.seconds(10)

    package init() {}

    /// Whether stdin has the body.
    fileprivate var hasBodyOnStdin: Bool {
      program != .shell && (alsoPassesBodyOnStdin || !passesBodyAsArgument && !replacesPlaceholders)
    }
  }

  /// exec(2)'s limit for one string, in bytes, including its NUL.
  private static let maxArgumentSize = 131_072

  let options: Options
  /// Its arguments, and the variables that all runs share, each ended by a NUL.
  private let (arguments, environment): ([UInt8], [UInt8])
  /// Whether the program was found at first, and whether it was started since: then it may be missing only for a moment, as
  /// during an update.
  private let wasProgramFound: Bool
  private var hasStarted = false
  private let programName: [UInt8]

  init(_ options: Options) {
    self.options = options
    let words =
      if case .arguments(let list) = options.program { list } else { ["sh", "-c"].map { Array($0.utf8) } }
    programName = words.first ?? []
    wasProgramFound = (try? ProgramPath.find(programName)) != nil
    let broker = options.brokerLocation.map { Array("\(TaskEnvironment.brokerVariableName)=\($0)".utf8) }
    let variables: [[UInt8]] =
      TaskEnvironment.inheritedVariables(from: options.environment)
      + [ResultChannel.environmentEntry, broker].compactMap(\.self)
    (arguments, environment) = (words.flatMap { $0 + [0] }, variables.flatMap { $0 + [0] })
  }

  /// Starts the command on a task; with `isAnswered`, its stdout is the answer.
  ///
  /// - Throws: the task's outcome, as the other functions do: the command cannot get it, or cannot be run.
  func start(_ task: some CommandTask, capturesStdout isAnswered: Bool = false) throws(RunResult)
    -> ChildProcess
  {
    let body = task.message.body
    if let objection = validationError(for: body) { throw objection }
    var arguments = arguments
    if options.replacesPlaceholders, case .arguments(let list) = options.program {
      arguments = try Placeholders.expand(arguments: list, body: body).flatMap { $0 + [0] }
    }
    if options.passesBodyAsArgument { arguments += Placeholders.droppingTrailingNewline(body) + [0] }
    if options.program == .shell { arguments += body + [0] }
    return try spawn(
      arguments: arguments, variables: TaskEnvironment(task).bytes, input: options.hasBodyOnStdin ? body : [],
      number: task.number,
      capturesStdout: isAnswered)
  }

  /// Starts the command on several tasks of a queue; `number` prefixes its output.
  ///
  /// A single task is passed unchanged, even if the format cannot represent it.
  func startBatch(
    _ tasks: [some CommandTask], format: TaskFormat, number: Int, capturesStdout isAnswered: Bool = false
  ) throws(RunResult) -> ChildProcess {
    let bodies = tasks.map(\.message.body)
    var (input, arguments) = ([UInt8](), arguments)
    if options.hasBodyOnStdin, bodies.count == 1, format.validationError(for: bodies[0]) != nil {
      input = bodies[0]
    } else if options.hasBodyOnStdin {
      input.reserveCapacity(bodies.reduce(0) { $0 + $1.count + 1 })
      for (index, task) in tasks.enumerated() { format.append(task, number: index + 1, to: &input) }
    }
    if options.passesBodyAsArgument {
      for body in bodies { arguments += Placeholders.droppingTrailingNewline(body) + [0] }
    }
    let variables = "WORKQ_QUEUE=\(tasks[0].queueName)\0WORKQ_BATCH=\(tasks.count)\0"
    return try spawn(
      arguments: arguments, variables: Array(variables.utf8), input: input, number: number,
      capturesStdout: isAnswered)
  }

  /// Starts the command with a pipe for its stdin, for any number of tasks; `number` prefixes its output.
  ///
  /// `queue` is nil when it gets tasks of several queues.
  func startResident(queue: String?, number: Int) throws(RunResult) -> ChildProcess {
    let variables = queue.map { Array("WORKQ_QUEUE=\($0)\0".utf8) } ?? []
    return try spawn(arguments: arguments, variables: variables, input: nil, number: number)
  }

  /// Why the command cannot get a body as an argument or a command line; nil when it can, or need not.
  func validationError(for body: [UInt8]) -> RunResult? {
    let isShell = options.program == .shell
    guard isShell || options.passesBodyAsArgument || options.replacesPlaceholders else { return nil }
    let what = isShell ? "a command line" : "an argument"
    if body.contains(0) { return .invalidTask("the task contains a NUL byte, which \(what) cannot contain") }
    guard body.count >= Self.maxArgumentSize else { return nil }
    return .invalidTask(
      "the task has \(body.count) bytes, but \(what) can have at most \(Self.maxArgumentSize - 1)")
  }

  /// Starts the command with these bytes on its stdin, or with a pipe.
  private func spawn(
    arguments: [UInt8], variables: [UInt8], input: [UInt8]?, number: Int,
    capturesStdout isAnswered: Bool = false
  ) throws(RunResult) -> ChildProcess {
    do throws(SystemError) {
      let stdin: Int32
      var pipe: TaskPipe?
      if let input {
        stdin = try Files.makeSealedFile(containing: input)
      } else {
        let ends = try Files.makePipe(isChildInput: true)
        stdin = ends.read
        pipe = TaskPipe(writeEnd: ends.write)
      }
      defer { close(stdin) }
      let results = try ResultChannel()
      let output = try CommandOutput(
        options.outputMode, number: number, temporaryDirectory: options.temporaryDirectory,
        capturesStdout: isAnswered)
      _ = Signals.takeLastSignal()
      let pid = try Spawner.spawn(
        arguments, environment: environment + variables,
        descriptors: [stdin, output.writeEnds.stdout, output.writeEnds.stderr, results.writeEnd])
      hasStarted = true
      let child = ChildProcess(pid: pid, output: output, resultChannel: results, stdinPipe: pipe)
      child.signalDuringSpawn = Signals.takeLastSignal()
      if options.detectsUnreadStdin, input?.isEmpty == false {
        let duplicate = fcntl(stdin, F_DUPFD_CLOEXEC, 0)
        if duplicate >= 0 { child.stdinDescriptor = duplicate }
      }
      return child
    } catch {
      throw runResult(forSpawnError: error)
    }
  }

  private func runResult(forSpawnError error: SystemError) -> RunResult {
    // exec(2) counts a pointer for each string, too; and a run of a short task needs a page for its variables.
    let strings = arguments + environment
    let size = strings.count + strings.count { $0 == 0 } * MemoryLayout<Int>.size
    if error.code == E2BIG, sysconf(Int32(_SC_ARG_MAX)) - size > 4096 {
      return .invalidTask(
        "the task makes the command's arguments too long for this machine (its stack limit also limits them)")
    }
    let hint =
      switch error.code {
      case ENOEXEC: "a script needs a first line like #!/bin/sh"
      case E2BIG: "the worker's environment is too long"
      case ENOSPC: "in TMPDIR, for its output"
      default: ProgramPath.hint(for: programName, error: error)
      }
    return .unrunnable(
      "cannot run '\(String(decoding: programName, as: UTF8.self))': \(error.description)\(hint.map { " (\($0))" } ?? "")",
      isTemporary: error.isTransient || hasStarted && error.code != E2BIG
        || wasProgramFound && (try? ProgramPath.find(programName)) == nil)
  }
}

/// What a command learns of its task.
protocol CommandTask {
  var message: Message { get }
  /// The queue that it was taken from, and where it was published first.
  var queueName: String { get }
  var origin: (exchange: String, routingKey: String) { get }
  /// Whether it was delivered before.
  var wasDelivered: Bool { get }
  /// Its number in this worker, and that of the attempt.
  var number: Int { get }
  var attempt: Int { get }
}
