import Foundation

/// A running program, which is killed when this object is deallocated.
///
/// The program is started with posix_spawn(3), because Foundation's `Process` passes on the signal mask of the calling
/// thread, so that a child of a Dispatch thread would not receive SIGINT, SIGTERM or SIGHUP.
public final class RunningProgram {
  public let pid: Int32
  private let directory: ScratchDirectory
  private let description: String
  private let keyboard: FileHandle?
  private var hasSignal = false
  /// The status from waitpid(2); while it is nil, the child has not been reaped, so its pid cannot have been reused.
  private var ending: Int32?

  init(_ program: Program, input: [UInt8]?) throws {
    description = ([program.path] + program.arguments).joined(separator: " ")
    directory = try ScratchDirectory()
    var spawn = Spawn()
    if let input {
      let path = directory.url.appending(path: "input")
      try Data(input).write(to: path)
      spawn.open(path.path, O_RDONLY, as: STDIN_FILENO)
      keyboard = nil
    } else if program.isTerminal {
      var ends: [Int32] = [-1, -1]
      let type = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
      try Spawn.check(socketpair(AF_UNIX, type, 0, &ends) == 0 ? 0 : errno, "socketpair")
      spawn.duplicate(ends[0], as: STDIN_FILENO)
      keyboard = FileHandle(fileDescriptor: ends[1], closeOnDealloc: true)
    } else {
      spawn.open("/dev/null", O_RDONLY, as: STDIN_FILENO)
      keyboard = nil
    }
    spawn.open(directory.url.appending(path: "output").path, O_WRONLY | O_CREAT, as: STDOUT_FILENO)
    spawn.open(directory.url.appending(path: "error").path, O_WRONLY | O_CREAT, as: STDERR_FILENO)
    pid = try spawn.run(program)
  }

  deinit {
    kill()
  }

  public var isRunning: Bool {
    reap(WNOHANG)
    return ending == nil
  }

  public var output: String { String(decoding: bytes("output"), as: UTF8.self) }
  public var error: String { String(decoding: bytes("error"), as: UTF8.self) }

  /// Sends a signal to the program.
  ///
  /// Every signal after the first is delayed by 150 ms, because workq ignores a stop signal within 100 ms of the last.
  public func signal(_ number: Int32) {
    if hasSignal { usleep(150_000) }
    hasSignal = true
    if isRunning { Glibc.kill(pid, number) }
  }

  /// Returns whether the program is running, and has not yet received a signal that was sent to it.
  public func hasPendingSignal() throws -> Bool {
    guard isRunning else { return false }
    let status = try String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
    return status.contains(/(?:SigPnd|ShdPnd):\s*0*[1-9a-f]/)
  }

  /// Types text into the terminal of a program that runs `inTerminal()`.
  public func type(_ text: String) throws {
    try keyboard?.write(contentsOf: Data(text.utf8))
  }

  /// Waits until stdout contains at least `count` occurrences of `text`, whose numbers must be whole.
  public func waitForOutput(_ text: String, count: Int = 1, within limit: Double = 120) throws {
    try waitUntil("\(description) prints '\(text)' (so far: \(output)\(error))", within: limit) {
      output.wholeRanges(of: text).count >= count
    }
  }

  /// Waits until the program has reported an event on stderr.
  public func wait(for event: ReportedEvent, within limit: Double = 120) throws {
    try waitForError(event.message, within: limit)
  }

  /// Returns whether the program has reported an event on stderr so far.
  public func hasReported(_ event: ReportedEvent) -> Bool { error.contains(event.message) }

  /// Waits until stderr contains `text`, whose numbers must be whole.
  ///
  /// This is meant for tests of a message's wording. Other tests use `wait(for:within:)`.
  public func waitForError(_ text: String, within limit: Double = 120) throws {
    try waitUntil("\(description) says '\(text)' (so far: \(output)\(error))", within: limit) {
      error.containsWhole(text)
    }
  }

  /// Waits until the program exits by itself, or kills it and throws after `limit` seconds.
  public func end(within limit: Double = 120) throws -> Program.Result {
    do {
      try waitUntil("\(description) ends (so far: \(output)\(error)\(kernelState))", within: limit) {
        !isRunning
      }
    } catch {
      kill()
      throw error
    }
    return Program.Result(status: status, outputBytes: bytes("output"), error: error)
  }

  /// The process's state, processor time and current system call from /proc, to diagnose why it does not exit.
  private var kernelState: String {
    ["stat", "syscall"].map { (try? String(contentsOfFile: "/proc/\(pid)/\($0)", encoding: .utf8)) ?? "" }
      .joined()
  }

  /// The exit code; 128+N when signal N killed it.
  private var status: Int32 {
    let ending = ending ?? 0
    let signal = ending & 0x7f
    return signal == 0 ? (ending >> 8) & 0xff : 128 + signal
  }

  private func kill() {
    guard isRunning else { return }
    Glibc.kill(pid, SIGKILL)
    reap(0)
  }

  private func reap(_ options: Int32) {
    guard ending == nil else { return }
    var ending: Int32 = 0
    var result: Int32
    repeat { result = waitpid(pid, &ending, options) } while result == -1 && errno == EINTR
    if result == pid { self.ending = ending }
  }

  private func bytes(_ name: String) -> [UInt8] {
    (try? Data(contentsOf: directory.url.appending(path: name))).map { Array($0) } ?? []
  }
}
