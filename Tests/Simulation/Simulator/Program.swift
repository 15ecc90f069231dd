import CSimulation
import Glibc

/// One run of `workq`: the real program, in a process of its own whose system calls are simulated.
final class Program {
  let name: String
  let arguments: [String]
  let pointer: OpaquePointer
  private let world: World
  let startTime: Time
  private(set) var hasEnded = false
  /// Its status of wait(2), when it has ended.
  private(set) var waitStatus: Int32 = 0
  /// What it has printed.
  private(set) var output = [UInt8]()
  private(set) var errorOutput = [UInt8]()
  private let (outputStream, errorStream, inputStream): (Int32, Int32, Int32)
  /// What its stdin still gets; nil when that is closed.
  private var input: ArraySlice<UInt8>?
  /// Number of messages that it has published to each queue, and of those that it has got from there.
  var (publishedCounts, deliveredCounts): ([String: Int], [String: Int]) = ([:], [:])
  var parkedCount: Int { publishedCounts.reduce(0) { $0 + ($1.key.hasSuffix(".failed") ? $1.value : 0) } }
  /// Whether its broker may say nothing.
  var mayMeetSilence = false
  /// How often it has waited, and since when that is counted.
  var (recentTurnCount, turnCountStart) = (0, Time.zero)
  /// Called when it has ended.
  var onExit: () -> Void = {}

  /// Starts it; `input` is what its stdin has.
  init?(
    _ name: String, _ arguments: [String], environment: [String: String], input: [UInt8] = [], seed: UInt64,
    in world: World
  ) {
    (self.name, self.arguments, self.world, self.input) = (name, arguments, world, input[...])
    let words = ["workq"] + arguments + environment.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
    let text = words.flatMap { Array($0.utf8) + [0] }.map { CChar(bitPattern: $0) }
    guard let pointer = machine_start(world.machine, text, text.count, Int32(arguments.count + 1), seed)
    else { return nil }
    self.pointer = pointer
    startTime = world.now
    inputStream = program_stream(pointer, 0, false)
    outputStream = program_stream(pointer, 1, true)
    errorStream = program_stream(pointer, 2, true)
    world.log("\(name): workq \(arguments.joined(separator: " "))")
    world.add(self)
  }

  /// The number after an option, without its unit.
  func number(of option: String) -> Int? {
    value(of: option).flatMap { Int($0.prefix(while: \.isNumber)) }
  }

  func value(of option: String) -> String? {
    guard let index = arguments.firstIndex(of: option), index + 1 < arguments.count else { return nil }
    return arguments[index + 1]
  }

  /// The exit code as a shell reports it.
  var exitCode: Int32 { waitStatus & 0x7f == 0 ? waitStatus >> 8 & 0xff : 128 + waitStatus & 0x7f }

  private var isNew = true
  var isRunnable: Bool { !hasEnded && (isNew || program_is_ready(pointer) || deadline <= world.now) }
  var deadline: Time { hasEnded ? .never : World.time(ofMachine: program_deadline(pointer)) }

  /// Lets it act until it waits.
  ///
  /// - Returns: false when it has ended: `end()` comes when its last requests are handled.
  func runTurn() -> Bool {
    isNew = false
    writeInput()
    let state = program_run(pointer)
    readOutput()
    checkDeadline(program_late_until(pointer))
    switch state {
    case PROGRAM_WAITS: return true
    case PROGRAM_HAS_ENDED: return false
    default:
      world.reportViolation("\(name) computes without end")
      program_signal(pointer, SIGKILL)
      return false
    }
  }

  /// It has acted when it was woken by chance, and would have waited until then otherwise; 0 if not.
  private func checkDeadline(_ nanoseconds: Int64) {
    let end = World.time(ofMachine: nanoseconds)
    // A silent broker is noticed at intervals of ten seconds, and "pause" asks three times a second.
    let slack = Time.seconds(mayMeetSilence ? 11 : arguments.first == "pause" ? 0.5 : 0)
    guard nanoseconds != 0, end > world.now + slack else { return }
    world.reportViolation(
      "\(name) did what was due only because it was woken by chance, and otherwise at \(end.text) s")
  }

  private func writeInput() {
    guard let rest = input else { return }
    let count = rest.withUnsafeBytes { stream_write(world.machine, inputStream, $0.baseAddress, $0.count) }
    input = rest.dropFirst(count)
    if input?.isEmpty == true { closeInput() }
  }

  private func closeInput() {
    guard input != nil else { return }
    stream_close_writer(world.machine, inputStream)
    input = nil
  }

  private func readOutput() {
    for stream in [outputStream, errorStream] {
      let size = stream_size(world.machine, stream)
      guard size > 0 else { continue }
      let bytes = [UInt8](unsafeUninitializedCapacity: size) {
        $1 = stream_read(world.machine, stream, $0.baseAddress, size)
      }
      if stream == outputStream { output += bytes } else { errorOutput += bytes }
      if world.printLine != nil {
        for line in String(decoding: bytes, as: UTF8.self).split(separator: "\n") {
          world.log("\(name): \(line)")
        }
      }
    }
  }

  func handleExit() {
    readOutput()
    (hasEnded, waitStatus) = (true, program_status(pointer))
    for stream in [outputStream, errorStream] { stream_close_reader(world.machine, stream) }
    closeInput()
    world.log(
      "\(name) has ended: \(waitStatus & 0x7f == 0 ? "exit code \(exitCode)" : "signal \(waitStatus & 0x7f)")"
    )
    checkForCrash()
    onExit()
    program_release(pointer)
  }

  /// Reports a crash, with the message of the failed assertion if there is one.
  ///
  /// No fault of a story excuses a crash.
  private func checkForCrash() {
    let signal = waitStatus & 0x7f
    guard [SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV].contains(signal) else { return }
    let lines = String(decoding: errorOutput, as: UTF8.self).split(separator: "\n")
    let message = lines.last { $0.contains(#/Assertion failed|Precondition failed|Fatal error/#) }
    world.reportViolation("\(name) has crashed: \(message ?? "signal \(signal)")")
  }

  /// Sends it a signal.
  func signal(_ number: Int32) {
    guard !hasEnded else { return }
    guard number != SIGKILL else { return kill() }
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
