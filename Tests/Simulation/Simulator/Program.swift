import CSimulation
import Glibc

/// One run of the real `workq`, in a process of its own whose system calls are simulated.
final class Program {
  enum TurnResult {
    case waiting
    /// The process has ended; the caller must serve its last requests, and then call `handleExit()`.
    case ended
  }

  /// A copy of a task that a worker has published to a retry queue.
  struct Retry {
    let workQueue: String
    let publishTime: Time
    let dueTime: Time
  }

  /// The name of the program in the story.
  let name: String
  let arguments: [String]
  /// The program's `struct program` in `CSimulation`.
  let pointer: OpaquePointer
  private let world: World
  let startTime: Time
  private var hasHadTurn = false
  /// When the program ended; `never` while it runs.
  private(set) var endTime = Time.never
  /// The status from `waitpid(2)` once the program has ended, and 0 until then.
  private(set) var waitStatus: Int32 = 0
  /// What the program has written to stdout.
  private(set) var output: [UInt8] = []
  /// What the program has written to stderr.
  private(set) var errorOutput: [UInt8] = []
  private let inputStream: Int32
  private let outputStream: Int32
  private let errorStream: Int32
  /// The bytes that are still to be written to stdin; nil once stdin is closed.
  private var input: ArraySlice<UInt8>?
  /// The number of messages that the program has published, by routing key.
  var publishedCounts: [String: Int] = [:]
  /// The number of messages that were delivered to the program, by queue.
  var deliveredCounts: [String: Int] = [:]
  /// The last retry that a worker has scheduled for each task, by the task's id.
  var lastRetries: [Int: Retry] = [:]
  /// The number of tasks that a worker has parked or dropped without running them.
  var unrunTaskCount: Int = 0
  /// For each queue that the program has ceased to consume, the time of its last `basic.cancel` or `basic.get`.
  var lastPollTimes: [String: Time] = [:]
  /// For each queue, the time of the program's last passive declare.
  var lastCountTimes: [String: Time] = [:]
  /// For each other program, when the broker last passed one of its direct replies on to this program.
  var lastReplyTimes: [ObjectIdentifier: Time] = [:]
  /// When the program last began to read the list of queues.
  var lastListReadTime: Time?
  /// When the latest latency spike on any of the program's connections ends.
  var spikeEndTime: Time = .zero
  /// Whether the story has a `silence` event.
  var mayMeetSilence = false
  /// The number of turns since `turnCountStart`, with which `World` detects a busy loop.
  var recentTurnCount = 0
  var turnCountStart = Time.zero
  var onExit: () -> Void = {}

  /// Starts the program with `input` on its stdin; returns nil if the machine cannot start another program.
  init?(
    name: String, arguments: [String], environment: [String: String], input: [UInt8] = [], seed: UInt64,
    in world: World
  ) {
    self.name = name
    self.arguments = arguments
    self.world = world
    self.input = input[...]
    let words = ["workq"] + arguments + environment.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
    let text = words.flatMap { Array($0.utf8) + [0] }.map { CChar(bitPattern: $0) }
    guard let pointer = machine_start(world.machine, text, text.count, Int32(arguments.count + 1), seed)
    else { return nil }
    self.pointer = pointer
    startTime = world.now
    inputStream = program_stream(pointer, STDIN_FILENO, false)
    outputStream = program_stream(pointer, STDOUT_FILENO, true)
    errorStream = program_stream(pointer, STDERR_FILENO, true)
    world.log("\(name): workq \(arguments.joined(separator: " "))")
    world.add(self)
  }

  // MARK: Results

  var hasEnded: Bool { endTime != .never }
  /// The signal that ended the program; nil if the program has exited or is still running.
  var fatalSignal: Int32? { WaitStatus.signal(in: waitStatus) }
  var wasKilled: Bool { fatalSignal == SIGKILL }
  /// Whether a program that has ended has exited with 0.
  var hasSucceeded: Bool { waitStatus == 0 }

  /// The exit code as a shell reports it, which is 128 plus the number of a fatal signal.
  var exitCode: Int32 { fatalSignal.map { 128 + $0 } ?? WaitStatus.exitCode(in: waitStatus) }

  var errorText: String { String(decoding: errorOutput, as: UTF8.self) }
  var errorLines: [Substring] { errorText.split(separator: "\n") }

  /// The number of messages that the program has published to failed queues.
  var parkedCount: Int { publishedCounts.filter { $0.key.hasSuffix(".failed") }.values.reduce(0, +) }

  // MARK: Turns

  var isRunnable: Bool { !hasEnded && (!hasHadTurn || program_is_ready(pointer) || deadline <= world.now) }
  /// When the program wakes up even if nothing happens.
  var deadline: Time { hasEnded ? .never : World.time(ofMachine: program_deadline(pointer)) }

  /// Lets the program run until it waits or ends.
  func runTurn() -> TurnResult {
    hasHadTurn = true
    writeInput()
    let state = program_run(pointer)
    readOutput()
    checkForMissedDeadline()
    switch state {
    case PROGRAM_WAITS: return .waiting
    case PROGRAM_HAS_ENDED: return .ended
    default:
      world.reportViolation("\(name) computes without end")
      program_signal(pointer, SIGKILL)
      return .ended
    }
  }

  /// How much earlier than its deadline the program may act after a spurious wake-up.
  private var deadlineSlack: Time {
    // A program checks for a silent broker at intervals of ten seconds.
    if mayMeetSilence { return .seconds(11) }
    // `workq pause` sends a request three times a second.
    return subcommand == "pause" ? .seconds(0.5) : .zero
  }

  /// Reports a program that has acted after a spurious wake-up, because it should have set a deadline for that action.
  private func checkForMissedDeadline() {
    let machineDeadline = program_late_until(pointer)
    guard machineDeadline != 0 else { return }
    let end = World.time(ofMachine: machineDeadline)
    guard end > world.now + deadlineSlack else { return }
    world.reportViolation(
      "\(name) did what was due only because it was woken by chance, and otherwise at \(end.text) s")
  }

  private func writeInput() {
    guard let unwritten = input else { return }
    let count = unwritten.withUnsafeBytes {
      stream_write(world.machine, inputStream, $0.baseAddress, $0.count)
    }
    input = unwritten.dropFirst(count)
    if input?.isEmpty == true { closeInput() }
  }

  private func closeInput() {
    guard input != nil else { return }
    stream_close_writer(world.machine, inputStream)
    input = nil
  }

  private func readOutput() {
    for stream in [outputStream, errorStream] {
      let bytes = world.readAvailableBytes(from: stream)
      guard !bytes.isEmpty else { continue }
      if stream == outputStream { output += bytes } else { errorOutput += bytes }
      if world.printLine != nil {
        for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n") {
          world.log("\(name): \(line)")
        }
      }
    }
  }

  // MARK: Ending

  /// Records the status of a process that has ended, and releases its resources.
  func handleExit() {
    readOutput()
    endTime = world.now
    waitStatus = program_status(pointer)
    for stream in [outputStream, errorStream] { stream_close_reader(world.machine, stream) }
    closeInput()
    let cause = fatalSignal.map { "signal \($0)" } ?? "exit code \(exitCode)"
    world.log("\(name) has ended: \(cause)")
    checkForCrash()
    onExit()
    program_release(pointer)
  }

  /// Reports a crash, with the message of the failed assertion if there is one.
  ///
  /// No fault of a story excuses a crash.
  private func checkForCrash() {
    guard let signal = fatalSignal else { return }
    guard [SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV].contains(signal) else { return }
    let message = errorLines.last { $0.contains(#/Assertion failed|Precondition failed|Fatal error/#) }
    world.reportViolation("\(name) has crashed: \(message ?? "signal \(signal)")")
  }

  /// Sends the program a signal, which it gets in its next turn; SIGKILL takes effect at once.
  func signal(_ number: Int32) {
    guard !hasEnded else { return }
    guard number != SIGKILL else {
      kill()
      return
    }
    world.log("\(name) gets signal \(number)")
    program_signal(pointer, number)
  }

  func kill() {
    guard !hasEnded else { return }
    world.log("\(name) is killed")
    program_signal(pointer, SIGKILL)
    handleExit()
  }
}
