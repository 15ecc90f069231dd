import CSimulation
import Glibc

/// The commands that workers run: each task's body says how long it takes and how it ends.
///
/// A command gets one task, or many lines of them, or one after the other while its stdin stays open; it has results and
/// answers on descriptor 3 where that is necessary.
final class SimulatedCommands {
  private final class Process {
    let pid: Int32
    let program: Program
    let streams: (input: Int32, output: Int32, errors: Int32, results: Int32)
    var text: [UInt8] = []
    var tasks: [(task: TaskRecord, number: Int?, run: TaskRun)] = []
    /// Whether tasks come one after the other; whether it works on one, and whether there are no more.
    var (isResident, isBusy, hasReadAllTasks) = (false, false, false)
    var (hasEnded, ignoresTerm) = (false, false)
    /// Since when it works on the present task, or on all of them; and when it was asked to end.
    var (since, signalTime): (Time, Time?)
    var wasSignalled: Bool { signalTime != nil }

    init(_ request: request, of program: Program, at time: Time) {
      (pid, self.program, streams) = (request.pid, program, request.streams)
      (since, signalTime) = (time, nil)
    }
  }

  private let world: World
  private let ledger: Ledger
  private let seed: UInt64
  private var processes: [Process] = []
  /// Called when a program has started a command for tasks.
  var onStart: (Program) -> Void = { _ in }
  /// Called when a program asks a command to end that has worked for this long, and when one has ended, or its task.
  var onStopSignal: (Program, Time) -> Void = { _, _ in }
  var onWorkDone: (Program, Time) -> Void = { _, _ in }

  init(_ world: World, _ ledger: Ledger, seed: UInt64) {
    (self.world, self.ledger, self.seed) = (world, ledger, seed)
  }

  func count(of program: Program) -> Int { processes.count { $0.program === program && !$0.hasEnded } }
  var runningTaskCount: Int { processes.reduce(0) { $0 + $1.tasks.count } }

  private func makeRandom(forRun run: Int, of task: TaskRecord) -> SeededRandom {
    SeededRandom(seed, 3, task.id << 10 | run)
  }

  // MARK: What the worker asks

  func start(_ request: request, for program: Program) {
    let process = Process(request, of: program, at: world.now)
    processes.append(process)
    guard request.number < 0 else {  // the command only takes this time
      return world.schedule(after: .seconds(Double(request.number))) { [self] in exit(process, status: 0) }
    }
    onStart(program)
    process.isResident = stream_has_writer(world.machine, process.streams.input)
    readInput(of: process)
    guard !process.isResident else { return }
    process.hasReadAllTasks = true
    // A batch answers task by task.
    let isBatch = process.tasks.count > 1 || program.has("--batch") && program.has("--reply")
    if isBatch { runBatch(process) } else { runNextTask(process) }
  }

  func signal(_ request: request) {
    guard let process = processes.first(where: { $0.pid == request.pid }), !process.hasEnded else { return }
    guard [SIGTERM, SIGKILL, SIGINT].contains(request.number) else { return }
    if !process.wasSignalled, let (task, _, _) = process.tasks.first {
      var random = makeRandom(forRun: task.runs.count, of: task)
      process.ignoresTerm = random.roll(task.behaviour.ignoreTermProbability)
      onStopSignal(process.program, world.now - process.since)
    }
    process.signalTime = process.signalTime ?? world.now
    guard request.number == SIGKILL || !process.ignoresTerm else { return }
    world.schedule(after: .seconds(request.number == SIGKILL ? 0.000_1 : 0.01)) { [self] in
      exit(process, status: request.number)
    }
  }

  /// Reads the tasks that resident commands were sent.
  func readAll() {
    for process in processes where process.isResident && !process.hasEnded { readInput(of: process) }
  }

  /// Their worker is dead: they go on, and nobody hears of them.
  func abandonCommands(of program: Program) {
    for process in processes where process.program === program {
      for (_, _, run) in process.tasks { ledger.endRun(run, .interrupted) }
      closeStreams(of: process)
      process.hasEnded = true
    }
    processes.removeAll { $0.program === program }
  }

  private func readInput(of process: Process) {
    guard !process.hasReadAllTasks, process.tasks.count < 5 else { return }
    let size = stream_size(world.machine, process.streams.input)
    if size > 0 {
      process.text += [UInt8](unsafeUninitializedCapacity: size) {
        $1 = stream_read(world.machine, process.streams.input, $0.baseAddress, size)
      }
      // The last line of a batch may have no end.
      let end = process.isResident ? (process.text.lastIndex(of: 0x0a) ?? -1) + 1 : process.text.count
      for line in process.text[..<end].split(separator: 0x0a) { begin(line, in: process) }
      process.text.removeFirst(end)
    }
    if process.isResident, stream_size(world.machine, process.streams.input) == 0 {
      process.hasReadAllTasks = !stream_has_writer(world.machine, process.streams.input)
      runNextTask(process)
    }
  }

  private func begin(_ line: ArraySlice<UInt8>, in process: Process) {
    var (body, number) = (Array(line), nil as Int?)
    if line.first == UInt8(ascii: "{") {
      let text = String(decoding: line, as: UTF8.self)
      number = text.firstMatch(of: #/"task":(\d+)/#).flatMap { Int($0.1) }
      body = Array((text.firstMatch(of: #/"body":"([^"]*)"/#)?.1 ?? "").utf8)
    }
    guard let task = ledger.registerTask(withBody: body) else {
      return world.reportViolation("a command gets the unknown task \(String(decoding: body, as: UTF8.self))")
    }
    // One that is delivered again joins its run.
    if task.copyCount == 1, !task.wasSettledByMistake, !task.isRepeatedCall,
      task.runs.contains(where: { $0.program === process.program && $0.result == nil })
    {
      world.reportViolation("task \(task.id) runs twice at the same time in \(process.program.name)")
    }
    let run = ledger.beginRun(of: task, in: process.program)
    process.tasks.append((task, number, run))
    world.log("task \(task.id) runs in \(process.program.name), for the \(task.runs.count). time")
    guard task.behaviour.killsWorker else { return }
    world.schedule(after: .seconds(0.01)) { process.program.kill() }
  }

  // MARK: What they do

  private func planRun(of task: TaskRecord) -> (RunResult, Time) {
    var random = makeRandom(forRun: task.runs.count, of: task)
    let behaviour = task.behaviour
    let time = random.nextTime(in: behaviour.time)
    if task.runs.count <= behaviour.initialFailureCount || random.roll(behaviour.failureProbability) {
      return (.failed, time)
    }
    if random.roll(behaviour.parkProbability) { return (.parked, time) }
    return (random.roll(behaviour.crashProbability) ? .crashed : .succeeded, time)
  }

  /// Works on the next task, and ends after the last one.
  private func runNextTask(_ process: Process) {
    guard !process.isBusy, !process.hasEnded else { return }
    guard let (task, number, run) = process.tasks.first else {
      if process.hasReadAllTasks { exit(process, status: 0) }
      return
    }
    (process.isBusy, process.since) = (true, world.now)
    let (end, time) = planRun(of: task)
    world.schedule(after: time) { [self] in
      guard !process.hasEnded else { return }
      process.isBusy = false
      if end == .crashed { return exit(process, status: SIGSEGV) }
      if process.program.publishesOutput, !process.isResident {
        write(output(to: task, end), to: process.streams.output)
      }
      finish(task, run, end, in: process)
      let status = end == .failed ? 1 : end == .parked ? 65 : 0
      let delay = end == .failed ? task.behaviour.retryInSeconds : 0
      guard process.isResident else {
        if delay > 0 { write("1 retry-in=\(delay)s busy\n", to: process.streams.results) }
        return exit(process, status: Int32(status) << 8)
      }
      if !process.wasSignalled { onWorkDone(process.program, time) }
      writeResult(of: task, number, end, delay: delay, in: process)
      process.tasks.removeFirst()
      readInput(of: process)
      runNextTask(process)
    }
  }

  private func finish(_ task: TaskRecord, _ run: TaskRun, _ end: RunResult, in process: Process) {
    world.log("task \(task.id) has \(end)")
    ledger.endRun(run, end, wasSignalled: process.wasSignalled)
  }

  /// Works on all together; a result for each, if one of them does not succeed.
  private func runBatch(_ process: Process) {
    let outcomes = process.tasks.map { ($0, planRun(of: $0.task)) }
    let time = outcomes.map(\.1.1).max() ?? .zero
    world.schedule(after: time) { [self] in
      guard !process.hasEnded else { return }
      for ((task, number, run), (end, _)) in outcomes {
        if end == .crashed { return exit(process, status: SIGSEGV) }
        finish(task, run, end, in: process)
        writeResult(of: task, number, end, in: process)
        process.tasks.removeFirst()
      }
      exit(process, status: 0)
    }
  }

  /// A failed command answers, too, but nobody must take that for the answer.
  private func output(to task: TaskRecord, _ end: RunResult) -> String {
    end == .succeeded ? "answer \(task.id)" : "no answer \(task.id)"
  }

  private func writeResult(
    of task: TaskRecord, _ number: Int?, _ end: RunResult, delay: Int = 0, in process: Process
  ) {
    let status = end == .failed ? 1 : end == .parked ? 65 : 0
    var line = "\(number.map { "#\($0) " } ?? "")\(status)\(delay > 0 ? " retry-in=\(delay)s busy" : "")"
    if process.program.publishesOutput {
      let (number, delay) = (
        number.map { ",\"task\":\($0)" } ?? "", delay > 0 ? ",\"retry_in_seconds\":\(delay)" : ""
      )
      line = "{\"exit_status\":\(status)\(number)\(delay),\"body\":\"\(output(to: task, end))\"}"
    }
    write("\(line)\n", to: process.streams.results)
  }

  private func write(_ text: String, to stream: Int32) {
    guard stream >= 0, stream_has_reader(world.machine, stream) else { return }
    let bytes = Array(text.utf8)
    if stream_write(world.machine, stream, bytes, bytes.count) != bytes.count {
      world.reportViolation("a worker does not read the results")
    }
  }

  private func exit(_ process: Process, status: Int32) {
    guard !process.hasEnded else { return }
    process.hasEnded = true
    if let signalTime = process.signalTime {
      // The first signal is TERM, and KILL follows after ten seconds.
      let time = world.now - signalTime
      if time > .seconds(11) {
        world.reportViolation("\(process.program.name) waits \(time.seconds) s for a command")
      }
    } else if !process.isResident {
      onWorkDone(process.program, world.now - process.since)
    }
    for (index, (task, _, run)) in process.tasks.enumerated() where run.result == nil {
      // What a signal of the worker's has ended says nothing of the task; of several, a crash neither.
      let isCrash = status & 0x7f != 0 && !process.wasSignalled && index == 0
      ledger.endRun(run, isCrash ? .crashed : .interrupted)
      world.log("task \(task.id) is ended by signal \(status & 0x7f)")
    }
    closeStreams(of: process)
    program_command_ended(process.program.pointer, process.pid, status)
    processes.removeAll { $0 === process }
  }

  private func closeStreams(of process: Process) {
    let streams = process.streams
    if streams.input >= 0 { stream_close_reader(world.machine, streams.input) }
    for stream in [streams.output, streams.errors, streams.results] where stream >= 0 {
      stream_close_writer(world.machine, stream)
    }
  }
}
