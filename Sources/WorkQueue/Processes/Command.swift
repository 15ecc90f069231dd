internal import AMQP
internal import CSystem
internal import Glibc
internal import SystemSupport

/// The user's command, prepared so that it can be started any number of times.
///
/// The methods that start a process throw the `RunResult` of its tasks: `invalidTask` if a task cannot be passed to the
/// command, and `unrunnable` if the command cannot be run at all.
///
/// The process for a single task gets the body in an unnamed file, and the properties in its environment
/// (`TaskEnvironment`). `Spawner` starts each process in a group of its own, and a `CommandSupervisor` then watches it.
package final class Command {
  /// How one process differs from the command's other processes, apart from its tasks.
  struct Setup {
    /// The value of `WORKQ_SLOT`; nil leaves the variable out.
    var slot: Int?
    /// The value of `WORKQ_URL`; nil leaves the environment as it is.
    var brokerURL: String?
    /// Whether stdout is not printed, but collected for `CommandOutput.capturedStdout(upTo:)`.
    var capturesStdout: Bool = false
    /// The file that gets all output, in `OutputMode.files`.
    var outputFile: OutputFile?
  }

  /// What a new process finds on its stdin.
  private enum Input {
    /// A sealed file in memory with these bytes; if `isWatched`, the process has `ChildProcess.hasReadStdin`.
    case file([UInt8], isWatched: Bool)
    /// A pipe to which the worker writes task after task.
    case pipe
  }

  /// The bytes of `ARG_MAX` that are assumed to suffice for the variables and arguments of a short task.
  private static let shortTaskAllowance: Int = 4096
  /// The bytes that `WORKQ_SLOT` and `WORKQ_START_ID` take in an environment at most.
  private static let maxProcessVariablesSize: Int = 64

  let options: Options
  let pipes: PipeSupply = PipeSupply()
  let inputBuilder: InputBuilder
  /// The environment variables that all processes share, each terminated by a NUL.
  private let environment: [UInt8]
  /// The shared variables for a process at a pseudo-terminal, where a pager would wait for a key for ever.
  private lazy var environmentWithoutPager: [UInt8] = {
    let prefixes: [String] = TaskEnvironment.pagerVariableNames.map { "\($0)=" }
    let others = environment.split(separator: 0).filter { entry in
      !prefixes.contains { entry.starts(with: $0.utf8) }
    }
    var bytes: [UInt8] = others.flatMap { Array($0) + [0] }
    for prefix in prefixes { bytes += "\(prefix)cat\0".utf8 }
    return bytes
  }()
  private let spawner: Spawner
  /// Whether the program existed when this object was created.
  private let wasProgramFound: Bool
  /// Whether any process has been started successfully.
  private var hasStarted: Bool = false
  /// The `ChildProcess.startID` of the newest process; it begins at random, to differ from those of a nested workq.
  private var lastStartID: Int = .random(in: 0..<1 << 48)

  init(_ options: Options) {
    self.options = options
    inputBuilder = InputBuilder(options)
    spawner = Spawner(programName: inputBuilder.programName)
    wasProgramFound = (try? ProgramPath.find(inputBuilder.programName)) != nil
    var variables = TaskEnvironment.inheritedVariables(from: options.environment)
    variables.append(ResultChannel.environmentEntry)
    if let location = options.brokerLocation {
      variables.append(Array("\(TaskEnvironment.brokerVariableName)=\(location)".utf8))
    }
    environment = variables.flatMap { $0 + [0] }
  }

  private var programName: [UInt8] { inputBuilder.programName }

  // MARK: Starting processes

  /// Starts a process for one task.
  func start(_ task: some CommandTask, setup: Setup = Setup()) throws(RunResult) -> ChildProcess {
    let input = try inputBuilder.input(for: task.message.body)
    let isWatched: Bool = options.detectsUnreadStdin && !input.stdin.isEmpty
    return try spawn(
      arguments: input.arguments, variables: TaskEnvironment(task).bytes,
      input: .file(input.stdin, isWatched: isWatched), number: task.number, setup: setup)
  }

  /// Starts a process for several tasks of one queue; `number` is the prefix of its tagged output.
  func startBatch(
    _ tasks: [some CommandTask], format: TaskFormat, number: Int, setup: Setup
  ) throws(RunResult) -> ChildProcess {
    let input = inputBuilder.input(forBatch: tasks, format: format)
    let isWatched: Bool = options.detectsUnreadStdin && tasks.contains { !$0.message.body.isEmpty }
    let variables = "WORKQ_QUEUE=\(tasks[0].queueName)\0WORKQ_BATCH=\(tasks.count)\0"
    return try spawn(
      arguments: input.arguments, variables: Array(variables.utf8),
      input: .file(input.stdin, isWatched: isWatched), number: number,
      setup: setup)
  }

  /// Starts a process that reads any number of tasks from a pipe; `number` is the prefix of its tagged output.
  ///
  /// `queue` is nil if the process gets tasks of several queues.
  func startResident(queue: String?, number: Int, setup: Setup) throws(RunResult) -> ChildProcess {
    let variables = queue.map { Array("WORKQ_QUEUE=\($0)\0".utf8) } ?? []
    return try spawn(
      arguments: inputBuilder.sharedArguments, variables: variables, input: .pipe, number: number,
      setup: setup)
  }

  /// Creates the descriptors of a process and starts it, with `variables` added to the shared environment.
  private func spawn(
    arguments: [UInt8], variables: [UInt8], input: Input, number: Int, setup: Setup
  ) throws(RunResult) -> ChildProcess {
    do throws(SystemError) {
      let stdin: Int32
      var stdinPipe: TaskPipe?
      switch input {
      case .file(let bytes, let isWatched):
        stdin = try Files.makeSealedFile(containing: bytes)
        if isWatched { csystem_clear_access_time(stdin) }
      case .pipe:
        let ends = try Files.makePipe(isChildInput: true)
        stdin = ends.read
        stdinPipe = TaskPipe(writeEnd: ends.write)
      }
      var unneededStdin: Int32? = stdin
      defer { if let unneededStdin { close(unneededStdin) } }
      let resultChannel = try ResultChannel(pipes: pipes)
      let output = try CommandOutput(
        options.outputMode, number: number, temporaryDirectory: options.temporaryDirectory, pipes: pipes,
        capturesStdout: setup.capturesStdout, file: setup.outputFile)

      lastStartID += 1
      let shared: [UInt8] = output.isStdoutPseudoTerminal ? environmentWithoutPager : environment
      let pid = try spawner.spawn(
        arguments, environment: makeEnvironment(adding: variables, to: shared, setup: setup),
        descriptors: [stdin, output.writeEnds.stdout, output.writeEnds.stderr, resultChannel.writeEnd])
      hasStarted = true
      let child = ChildProcess(
        pid: pid, slot: setup.slot, startID: lastStartID, output: output, resultChannel: resultChannel,
        stdinPipe: stdinPipe)

      if case .file(_, isWatched: true) = input { child.stdinDescriptor = unneededStdin.take() }
      return child
    } catch {
      throw runResult(forSpawnError: error)
    }
  }

  /// Returns the whole environment of a process, with a single allocation because this runs for each task.
  private func makeEnvironment(adding variables: [UInt8], to shared: [UInt8], setup: Setup) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(shared.count + variables.count + Self.maxProcessVariablesSize)
    bytes += shared
    bytes += variables
    bytes += TaskEnvironment.startIDPrefix
    bytes += String(lastStartID).utf8
    bytes.append(0)
    if let url = setup.brokerURL { bytes += "WORKQ_URL=\(url)\0".utf8 }
    guard let slot = setup.slot else { return bytes }
    bytes += TaskEnvironment.slotPrefix
    bytes += String(slot).utf8
    bytes.append(0)
    return bytes
  }

  // MARK: Errors

  private func runResult(forSpawnError error: SystemError) -> RunResult {
    if error.code == E2BIG, hasRoomForShortTask {
      return .invalidTask(
        "the task makes the command's arguments too long for this machine (its stack limit also limits them)")
    }
    let hint =
      switch error.code {
      case E2BIG: "the worker's environment is too long"
      case ENOSPC: "in TMPDIR, for its output"
      default: ProgramPath.hint(for: programName, error: error)
      }
    let name = String(decoding: programName, as: UTF8.self)
    let hintSuffix = hint.map { " (\($0))" } ?? ""
    return .unrunnable(
      "cannot run '\(name)': \(error.description)\(hintSuffix)", isTemporary: isTemporary(error))
  }

  /// Whether the shared arguments and variables leave room within `ARG_MAX`, so that `E2BIG` is the fault of a task.
  private var hasRoomForShortTask: Bool {
    let strings = inputBuilder.sharedArguments + environment
    // exec(2) also counts a pointer for each string.
    let sharedSize = strings.count + strings.count { $0 == 0 } * MemoryLayout<Int>.size
    return sysconf(Int32(_SC_ARG_MAX)) - sharedSize > Self.shortTaskAllowance
  }

  /// Returns whether a later attempt to start the command may succeed.
  ///
  /// A program that has run before, or that existed at first, may be missing only for a moment, as during an update.
  private func isTemporary(_ error: SystemError) -> Bool {
    if error.isTransient { return true }
    if hasStarted, error.code != E2BIG { return true }
    return wasProgramFound && (try? ProgramPath.find(programName)) == nil
  }
}
