import CSimulation
import Glibc

/// A model of the commands that workers start, in which each task's body says how long it takes and how it ends.
///
/// A command gets one task, a batch with one task on each line, or, if it is resident, one task after the other while
/// its stdin stays open. Where its exit status and stdout are not enough, it writes results to descriptor 3.
final class SimulatedCommands {
  /// A task that a command has read.
  private struct Assignment {
    let task: TaskRecord
    /// The number by which the worker identifies the task, if the input is JSON.
    let number: Int?
    let run: TaskRun
  }

  /// The result and the duration of a run, which are drawn before the run starts.
  private struct RunPlan {
    let result: RunResult
    let duration: Time
  }

  /// One running command.
  private final class Process {
    let pid: Int32
    /// The program that started the command.
    let program: Program
    // These are the streams of the descriptors 0 to 3; `CSimulation` passes -1 for a descriptor that has no stream.
    let input: Int32
    let output: Int32
    let errors: Int32
    let results: Int32
    /// The bytes from stdin that do not form a whole line yet.
    var unparsedInput: [UInt8] = []
    /// The tasks that the command has read, in the order in which it works on them.
    var assignments: [Assignment] = []
    var isResident = false
    /// Whether the command is working on its first assignment.
    var isBusy = false
    var hasReadAllTasks = false
    var hasEnded = false
    var ignoresTerm = false
    /// When the command started to work on its current task or on its batch.
    var workStartTime: Time
    /// When the worker first sent the command a signal to stop.
    var signalTime: Time?

    init(_ request: request, of program: Program, at time: Time) {
      pid = request.pid
      self.program = program
      input = request.streams.0
      output = request.streams.1
      errors = request.streams.2
      results = request.streams.3
      workStartTime = time
    }

    var wasSignalled: Bool { signalTime != nil }
  }

  /// A resident command stops reading its stdin while it has this many unfinished tasks.
  private static let maxReadAhead = 5
  /// How long a command may live after SIGTERM; by default, a worker sends SIGKILL after ten seconds.
  private static let maxTimeAfterSignal = Time.seconds(11)
  /// The exit status with which a command asks the worker to park its task.
  private static let parkExitCode: Int32 = 65

  private let world: World
  private let ledger: Ledger
  private let seed: UInt64
  private var processes: [Process] = []
  /// Called when a program has started a command for tasks.
  var onStart: (Program) -> Void = { _ in }
  /// Called when a command has read a task, before the ledger records that run.
  var onTaskStart: (Program, TaskRecord) -> Void = { _, _ in }
  /// Called when a program first signals a command to stop, with the time for which the command has worked.
  var onStopSignal: (Program, Time) -> Void = { _, _ in }
  /// Called when a command or a resident command's task has ended without such a signal, with the time that it took.
  var onWorkDone: (Program, Time) -> Void = { _, _ in }

  init(world: World, ledger: Ledger, seed: UInt64) {
    self.world = world
    self.ledger = ledger
    self.seed = seed
  }

  /// Returns the number of running commands of a program.
  func count(of program: Program) -> Int { processes.count { $0.program === program && !$0.hasEnded } }

  var runningTaskCount: Int { processes.reduce(0) { $0 + $1.assignments.count } }

  /// Returns a new generator for the latest run of a task.
  private func makeRandom(forLatestRunOf task: TaskRecord) -> SeededRandom {
    SeededRandom(seed, for: .taskRun, number: task.id << 10 | task.runs.count)
  }

  // MARK: Requests of programs

  func start(_ request: request, for program: Program) {
    let process = Process(request, of: program, at: world.now)
    processes.append(process)
    // The request has a number only for the command `sleep`, which gets no task and takes that many seconds.
    let isSleep = request.number >= 0
    if isSleep {
      world.schedule(after: .seconds(Double(request.number))) { [self] in exit(process, code: 0) }
      return
    }
    onStart(program)
    process.isResident = stream_has_writer(world.machine, process.input)
    readInput(of: process)
    guard !process.isResident else { return }
    process.hasReadAllTasks = true
    // With `--reply`, even a batch of one task reports its output as a result on descriptor 3.
    let isBatch = process.assignments.count > 1 || (program.has("--batch") && program.has("--reply"))
    if isBatch { runBatch(process) } else { runNextTask(process) }
  }

  /// Handles a program's call of `kill(2)`.
  func signal(_ request: request) {
    let signal = request.number
    guard let process = processes.first(where: { $0.pid == request.pid }), !process.hasEnded else { return }
    guard [SIGTERM, SIGKILL, SIGINT].contains(signal) else { return }
    if !process.wasSignalled, let task = process.assignments.first?.task {
      var random = makeRandom(forLatestRunOf: task)
      process.ignoresTerm = random.roll(task.behaviour.ignoreTermProbability)
      onStopSignal(process.program, world.now - process.workStartTime)
    }
    process.signalTime = process.signalTime ?? world.now
    guard signal == SIGKILL || !process.ignoresTerm else { return }
    world.schedule(after: .seconds(signal == SIGKILL ? 0.000_1 : 0.01)) { [self] in
      end(process, waitStatus: WaitStatus.signalled(by: signal))
    }
  }

  /// Reads the tasks that workers have written to their resident commands.
  func readAll() {
    for process in processes where process.isResident && !process.hasEnded { readInput(of: process) }
  }

  /// Records the runs of a worker that has ended as interrupted; real commands would go on, but without effect.
  func abandonCommands(of program: Program) {
    for process in processes where process.program === program {
      for assignment in process.assignments { ledger.endRun(assignment.run, as: .interrupted) }
      closeStreams(of: process)
      process.hasEnded = true
    }
    processes.removeAll { $0.program === program }
  }

  private func readInput(of process: Process) {
    guard !process.hasReadAllTasks, process.assignments.count < Self.maxReadAhead else { return }
    let bytes = world.readAvailableBytes(from: process.input)
    if !bytes.isEmpty {
      let newline = UInt8(ascii: "\n")
      process.unparsedInput += bytes
      // A resident command waits for the end of a line, whereas the last line of a batch may lack its newline.
      var count = process.unparsedInput.count
      if process.isResident { count = process.unparsedInput.lastIndex(of: newline).map { $0 + 1 } ?? 0 }
      for line in process.unparsedInput[..<count].split(separator: newline) { beginTask(line, in: process) }
      process.unparsedInput.removeFirst(count)
    }
    if process.isResident, stream_size(world.machine, process.input) == 0 {
      process.hasReadAllTasks = !stream_has_writer(world.machine, process.input)
      runNextTask(process)
    }
  }

  /// Starts the run of the task on one line of input, which is either a body or a JSON object.
  private func beginTask(_ line: ArraySlice<UInt8>, in process: Process) {
    var body = Array(line)
    var number: Int?
    if line.first == UInt8(ascii: "{") {
      let text = String(decoding: line, as: UTF8.self)
      number = text.firstMatch(of: #/"task":(\d+)/#).flatMap { Int($0.1) }
      body = Array((text.firstMatch(of: #/"body":"([^"]*)"/#)?.1 ?? "").utf8)
    }
    guard let task = ledger.registerTask(withBody: body) else {
      world.reportViolation("a command gets the unknown task \(String(decoding: body, as: UTF8.self))")
      return
    }
    onTaskStart(process.program, task)
    let run = ledger.beginRun(of: task, in: process.program)
    process.assignments.append(Assignment(task: task, number: number, run: run))
    world.log("task \(task.id) runs in \(process.program.name), for the \(task.runs.count). time")
    guard task.behaviour.killsWorker else { return }
    world.schedule(after: .seconds(0.01)) { process.program.kill() }
  }

  // MARK: Running tasks

  private func planRun(of task: TaskRecord) -> RunPlan {
    var random = makeRandom(forLatestRunOf: task)
    let behaviour = task.behaviour
    let duration = random.nextTime(in: behaviour.time)
    if task.runs.count <= behaviour.initialFailureCount {
      return RunPlan(result: .failed, duration: duration)
    }
    if random.roll(behaviour.failureProbability) { return RunPlan(result: .failed, duration: duration) }
    if random.roll(behaviour.parkProbability) { return RunPlan(result: .parked, duration: duration) }
    if random.roll(behaviour.crashProbability) { return RunPlan(result: .crashed, duration: duration) }
    return RunPlan(result: .succeeded, duration: duration)
  }

  /// Lets an idle command work on its next task, or exit if no more tasks will come.
  private func runNextTask(_ process: Process) {
    guard !process.isBusy, !process.hasEnded else { return }
    guard let assignment = process.assignments.first else {
      if process.hasReadAllTasks { exit(process, code: 0) }
      return
    }
    process.isBusy = true
    process.workStartTime = world.now
    let plan = planRun(of: assignment.task)
    world.schedule(after: plan.duration) { [self] in finishTask(assignment, as: plan, in: process) }
  }

  private func finishTask(_ assignment: Assignment, as plan: RunPlan, in process: Process) {
    guard !process.hasEnded else { return }
    process.isBusy = false
    if plan.result == .crashed {
      end(process, waitStatus: WaitStatus.signalled(by: SIGSEGV))
      return
    }
    if process.program.publishesOutput, !process.isResident {
      write(output(of: assignment.task, result: plan.result, in: process.program), to: process.output)
    }
    record(plan.result, of: assignment, in: process)
    let delay = plan.result == .failed ? assignment.task.behaviour.retryInSeconds : 0
    guard process.isResident else {
      if delay > 0 { write("1 retry-in=\(delay)s busy\n", to: process.results) }
      exit(process, code: exitCode(for: plan.result))
      return
    }
    if !process.wasSignalled { onWorkDone(process.program, plan.duration) }
    writeResult(plan.result, of: assignment, retryInSeconds: delay, in: process)
    process.assignments.removeFirst()
    readInput(of: process)
    runNextTask(process)
  }

  /// Lets a command work on all its tasks at once, and write a result for each when the slowest task is finished.
  private func runBatch(_ process: Process) {
    let assignments = process.assignments
    let plans = assignments.map { planRun(of: $0.task) }
    world.schedule(after: plans.map(\.duration).max() ?? .zero) { [self] in
      guard !process.hasEnded else { return }
      for (assignment, plan) in zip(assignments, plans) {
        if plan.result == .crashed {
          end(process, waitStatus: WaitStatus.signalled(by: SIGSEGV))
          return
        }
        record(plan.result, of: assignment, in: process)
        writeResult(plan.result, of: assignment, in: process)
        process.assignments.removeFirst()
      }
      exit(process, code: 0)
    }
  }

  private func record(_ result: RunResult, of assignment: Assignment, in process: Process) {
    world.log("task \(assignment.task.id) has \(result)")
    ledger.endRun(assignment.run, as: result, wasSignalled: process.wasSignalled)
  }

  private func exitCode(for result: RunResult) -> Int32 {
    switch result {
    case .failed: 1
    case .parked: Self.parkExitCode
    case .succeeded, .crashed, .interrupted: 0
    }
  }

  /// Returns the output of a run; a failed run has output too, which must never reach a caller as its reply.
  private func output(of task: TaskRecord, result: RunResult, in program: Program) -> String {
    guard result == .succeeded else { return "no answer \(task.id)" }
    return program.publishesTasks ? task.successorBody : "answer \(task.id)"
  }

  /// Writes a task's result to descriptor 3, as JSON if the result must include the output.
  private func writeResult(
    _ result: RunResult, of assignment: Assignment, retryInSeconds delay: Int = 0, in process: Process
  ) {
    let status = exitCode(for: result)
    if process.program.publishesOutput {
      let taskField = assignment.number.map { ",\"task\":\($0)" } ?? ""
      let delayField = delay > 0 ? ",\"retry_in_seconds\":\(delay)" : ""
      let body = output(of: assignment.task, result: result, in: process.program)
      write(
        "{\"exit_status\":\(status)\(taskField)\(delayField),\"body\":\"\(body)\"}\n", to: process.results)
    } else {
      let prefix = assignment.number.map { "#\($0) " } ?? ""
      let suffix = delay > 0 ? " retry-in=\(delay)s busy" : ""
      write("\(prefix)\(status)\(suffix)\n", to: process.results)
    }
  }

  private func write(_ text: String, to stream: Int32) {
    guard stream >= 0, stream_has_reader(world.machine, stream) else { return }
    let bytes = Array(text.utf8)
    let written = stream_write(world.machine, stream, bytes, bytes.count)
    if written != bytes.count { world.reportViolation("a worker does not read the results") }
  }

  // MARK: Ending

  private func exit(_ process: Process, code: Int32) {
    end(process, waitStatus: WaitStatus.exited(with: code))
  }

  private func end(_ process: Process, waitStatus: Int32) {
    guard !process.hasEnded else { return }
    process.hasEnded = true
    if let signalTime = process.signalTime {
      let time = world.now - signalTime
      if time > Self.maxTimeAfterSignal {
        world.reportViolation("\(process.program.name) waits \(time.seconds) s for a command")
      }
    } else if !process.isResident {
      onWorkDone(process.program, world.now - process.workStartTime)
    }
    let signal = WaitStatus.signal(in: waitStatus)
    for (index, assignment) in process.assignments.enumerated() where assignment.run.result == nil {
      // A signal from the worker is not the fault of any task, and a crash is only the fault of the current task.
      let isCrash = signal != nil && !process.wasSignalled && index == 0
      ledger.endRun(assignment.run, as: isCrash ? .crashed : .interrupted)
      world.log("task \(assignment.task.id) is ended by signal \(signal ?? 0)")
    }
    closeStreams(of: process)
    program_command_ended(process.program.pointer, process.pid, waitStatus)
    processes.removeAll { $0 === process }
  }

  private func closeStreams(of process: Process) {
    if process.input >= 0 { stream_close_reader(world.machine, process.input) }
    for stream in [process.output, process.errors, process.results] where stream >= 0 {
      stream_close_writer(world.machine, stream)
    }
  }
}
