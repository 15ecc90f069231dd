internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Writes data to stdout and diagnostics to stderr.
///
/// A console is unbuffered unless it comes from `buffered(capacity:)` or `deferringOutput()`. Its copies share its buffer.
struct Console {
  /// The kind of a diagnostic, which decides its colour, and whose raw value is its syslog(3) priority in the journal.
  private enum Severity: Int {
    case error = 3
    case warning = 4
    case info = 6
    case debug = 7

    var ansiColorCode: String? {
      switch self {
      case .error: "31;1"
      case .warning: "33"
      case .info, .debug: nil
      }
    }
  }

  /// What a console does when a write of its lines to stdout fails.
  enum StdoutErrorPolicy {
    /// The program exits at once.
    case exit
    /// The program exits at once, unless the reader is gone after a stop signal, which is kept in `stdoutErrorNumber`.
    case exitUnlessStopping
    /// The program exits at the next `flush()`, until which a full buffer goes to a `DeferredOutput`.
    case exitAtFlush
    /// The error is kept in `stdoutErrorNumber`, and further lines are dropped.
    case record
  }

  private let settings: OutputSettings
  var isQuiet: Bool { settings.isQuiet }
  var isVerbose: Bool { settings.isVerbose }
  var isJSON: Bool { settings.isJSON }
  /// The number of bytes above which the buffer is flushed.
  private let bufferCapacity: Int
  private let errorPolicy: StdoutErrorPolicy
  private let stdoutBuffer: StdoutBuffer = StdoutBuffer()

  /// Creates a console, which by default is unbuffered and exits the program if stdout fails.
  init(
    _ settings: OutputSettings = OutputSettings(), bufferCapacity: Int = 0,
    errorPolicy: StdoutErrorPolicy = .exit
  ) {
    self.settings = settings
    self.bufferCapacity = bufferCapacity
    self.errorPolicy = errorPolicy
  }

  static var stdoutIsTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
  static var stderrIsTerminal: Bool { isatty(STDERR_FILENO) == 1 }
  /// Whether a person can see and answer `promptYesOrNo(_:)`.
  static var canPrompt: Bool { isatty(STDIN_FILENO) == 1 && stderrIsTerminal }
  /// Whether stdout is a terminal whose cursor can be moved.
  static var stdoutSupportsRedraw: Bool { Terminal.hasWindowSize(STDOUT_FILENO) && canMoveCursor }
  /// Whether stderr is a terminal whose cursor can be moved.
  static var stderrSupportsRedraw: Bool { Terminal.hasWindowSize(STDERR_FILENO) && canMoveCursor }
  private static var canMoveCursor: Bool { ![nil, "dumb"].contains(Environment["TERM"]) }

  /// Lines of data that are not written to stdout yet.
  private final class StdoutBuffer {
    var bytes: [UInt8] = []
    /// The lines that precede `bytes`.
    var deferredOutput: DeferredOutput?
    var hasFlushed: Bool = false
    /// The errno of the first failed write, unless that has ended the program.
    var errorNumber: Int32?
    /// Whether the program must exit if the next flush fails, even during a stop.
    var isFlushRequired: Bool = false
  }

  /// Returns a console that buffers up to `capacity` bytes of lines until `flush()`, or until it writes anything else.
  func buffered(capacity: Int) -> Console { Console(settings, bufferCapacity: capacity) }

  /// Returns a console for a reader of queues, which calls `flush()` when it has requeued its tasks.
  ///
  /// A pager would otherwise keep the tasks from workers, and SIGPIPE would end the reader before it has replaced the tasks
  /// that are at a delivery limit.
  func deferringOutput() -> Console { Console(settings, bufferCapacity: 16 << 20, errorPolicy: .exitAtFlush) }

  /// Returns a console that drops its lines after stdout has failed, so that the caller can shut down in an orderly
  /// way.
  func recordingStdoutError() -> Console { Console(settings, errorPolicy: .record) }

  /// Returns a console that drops its output if stdout has no reader after a stop signal, so that commands can finish.
  func survivingReaderDuringStop() -> Console {
    Console(settings, bufferCapacity: bufferCapacity, errorPolicy: .exitUnlessStopping)
  }

  /// Makes the program exit if the next line cannot be written, even during a stop.
  func requireNextLine() { stdoutBuffer.isFlushRequired = true }

  /// The errno of the first failed write to stdout that the console has survived.
  var stdoutErrorNumber: Int32? { stdoutBuffer.errorNumber }

  /// Whether any line has been written from the buffer to stdout.
  var hasFlushed: Bool { stdoutBuffer.hasFlushed || stdoutBuffer.deferredOutput?.isDeferring == false }

  /// Writes the buffered lines to stdout.
  func flush() {
    if let errorNumber = stdoutBuffer.deferredOutput?.flush() { handleStdoutError(errorNumber) }
    guard !stdoutBuffer.bytes.isEmpty else { return }
    stdoutBuffer.hasFlushed = true
    if errorPolicy != .record {
      writeOrExit(stdoutBuffer.bytes, to: STDOUT_FILENO, startsLine: true)
    } else if stdoutBuffer.errorNumber == nil {
      stdoutBuffer.errorNumber = ProgressLine.write(stdoutBuffer.bytes, to: STDOUT_FILENO)
    }
    stdoutBuffer.isFlushRequired = false
    stdoutBuffer.bytes.removeAll(keepingCapacity: bufferCapacity > 0)
  }

  /// Writes a line of data to stdout.
  func print(_ line: String) {
    stdoutBuffer.bytes.append(contentsOf: line.utf8)
    stdoutBuffer.bytes.append(UInt8(ascii: "\n"))
    guard stdoutBuffer.bytes.count > bufferCapacity else { return }
    guard errorPolicy == .exitAtFlush else { return flush() }
    if stdoutBuffer.deferredOutput == nil { stdoutBuffer.deferredOutput = DeferredOutput() }
    stdoutBuffer.deferredOutput?.append(stdoutBuffer.bytes)
    stdoutBuffer.bytes.removeAll(keepingCapacity: true)
  }

  /// Writes an object of `--json` to stdout.
  func print(_ object: JSONObject) { print(object.serialized) }

  /// Writes the object with `--json`, and otherwise the line unless `--quiet` was given.
  func print(json object: JSONObject, orText line: String) {
    if isJSON { print(object) } else if !isQuiet { print(line) }
  }

  /// Writes bytes to stdout unchanged and without buffering.
  func print(bytes: [UInt8]) { relay(bytes[...], to: .stdout) }

  /// Writes another program's output, byte for byte.
  func relay(_ bytes: ArraySlice<UInt8>, to stream: OutputStream) {
    flush()
    writeOrExit(Array(bytes), to: stream.rawValue)
  }

  /// Writes an object of `--log json` to stderr.
  func logJSON(_ object: JSONObject) {
    flush()
    writeOrExit(Array("\(object.serialized)\n".utf8), to: STDERR_FILENO, startsLine: true)
  }

  /// Reports progress.
  func info(_ text: @autoclosure () -> String) {
    if !isQuiet { writeDiagnostic(text(), severity: .info) }
  }

  /// Points out something that is valid but may not be what the user meant.
  ///
  /// The note is only written to a terminal, because cron mails every line of output.
  func terminalNote(_ text: String) {
    if !isQuiet, Self.stderrIsTerminal { writeDiagnostic(text.withoutPasswords, severity: .info) }
  }

  /// Reports a problem that is being handled.
  func warning(_ text: @autoclosure () -> String) {
    if !isQuiet { writeDiagnostic(text(), severity: .warning) }
  }

  /// Reports details, with `--verbose`.
  func debug(_ text: @autoclosure () -> String) {
    if isVerbose { writeDiagnostic(text(), severity: .debug) }
  }

  /// Reports a problem that `--quiet` must not hide, such as a failed task.
  func alwaysWarn(_ text: String) {
    writeDiagnostic(text, severity: .warning)
  }

  /// Reports the error with which the program exits.
  func error(_ text: String, exitCode: Int32) {
    if settings.logsJSON {
      logJSON([.time: WallClock.iso8601, .error: text, .code: exitCode])
    } else {
      writeDiagnostic(text, severity: .error)
    }
  }

  /// Writes a question to stderr, and returns whether the user types "y" or "yes".
  ///
  /// Open connections keep sending heartbeats while the program waits for the user.
  func promptYesOrNo(_ question: String) -> Bool {
    writeOrExit(Array("\(question) [y/N] ".utf8), to: STDERR_FILENO)
    _ = Interruption.waitSendingHeartbeats(for: STDIN_FILENO, events: POLLIN)
    guard let input = readLine() else {
      writeOrExit([UInt8(ascii: "\n")], to: STDERR_FILENO)
      return false
    }
    ProgressLine.didEchoNewline()
    return ["y", "yes"].contains(input.lowercased())
  }

  /// Writes a message to stderr as one line, with its control characters replaced because it may contain untrusted text.
  private func writeDiagnostic(_ text: String, severity: Severity) {
    if settings.logsJSON {
      logJSON([.time: WallClock.iso8601, .event: "message", .message: text])
      return
    }
    flush()
    let priority = Self.stderrIsJournal ? "<\(severity.rawValue)>" : ""
    let text: String = text.sanitized
    var name = "workq:"
    if let color = severity.ansiColorCode, showsColor(on: STDERR_FILENO) {
      name = "\u{1b}[\(color)m\(name)\u{1b}[0m"
    }
    let time = settings.hasTimestamps ? "\(WallClock.iso8601) " : ""
    writeOrExit(Array("\(priority)\(time)\(name) \(text)\n".utf8), to: STDERR_FILENO, startsLine: true)
  }

  /// Returns advice such as "; press Ctrl-C to exit" for the end of a message; empty in the journal, whose reader has no
  /// such key to press.
  static func interruptHint(_ purpose: String) -> String {
    stderrIsJournal ? "" : "; \(stopInstruction) \(purpose)"
  }

  /// The key with which a person stops this process, or a command if the process ignores that key.
  static var stopKeyOrCommand: String { Signals.ignoresInterrupt ? "'kill \(getpid())'" : "Ctrl-C" }
  /// `stopKeyOrCommand` with its verb, such as "press Ctrl-C".
  static var stopInstruction: String { "\(Signals.ignoresInterrupt ? "run" : "press") \(stopKeyOrCommand)" }

  /// Whether stderr is the journal's socket (`JOURNAL_STREAM` in systemd.exec(5)), which reads a priority before each
  /// line.
  private static let stderrIsJournal: Bool = {
    guard let stream = Environment["JOURNAL_STREAM"], let status = Files.status(of: STDERR_FILENO) else {
      return false
    }
    return stream == "\(status.st_dev):\(status.st_ino)"
  }()

  /// Returns whether text that is written to a descriptor gets colours.
  func showsColor(on descriptor: Int32) -> Bool {
    switch settings.colorMode {
    case .auto: Terminal.hasWindowSize(descriptor) && Environment["NO_COLOR"] == nil
    case .always: true
    case .never: false
    }
  }

  /// Writes all bytes, and exits the program if stdout cannot be written.
  private func writeOrExit(_ bytes: [UInt8], to descriptor: Int32, startsLine: Bool = false) {
    guard let errorNumber = ProgressLine.write(bytes, to: descriptor, startsLine: startsLine) else { return }
    // There is nowhere to report a failure of stderr.
    guard descriptor == STDOUT_FILENO else { return }
    // A terminal that was closed has no reader who could miss the output, and its SIGHUP stops a worker in an orderly
    // way.
    let isClosedTerminal = errorNumber == EIO && OutputRelay.isStdoutTerminal
    if !isClosedTerminal { handleStdoutError(errorNumber) }
  }

  /// Exits if the reader of stdout is gone, as a write to stdout would.
  ///
  /// A command that shares workq's stdout fails when it writes there. Without this check, a worker would go on until it
  /// has parked every task.
  func exitIfStdoutIsBroken() {
    if OutputRelay.hasStdoutLostReader { handleStdoutError(EPIPE) }
  }

  private func handleStdoutError(_ errorNumber: Int32) {
    let maySurvive: Bool = errorPolicy == .exitUnlessStopping && !stdoutBuffer.isFlushRequired
    guard maySurvive, OutputRelay.isStdoutBrokenDuringStop else { Self.exitAfterStdoutError(errorNumber) }
    stdoutBuffer.errorNumber = errorNumber
  }

  /// Kills all commands and exits, silently by SIGPIPE if the reader is gone, and otherwise with a message.
  ///
  /// The broker requeues the running tasks when the connection ends.
  private static func exitAfterStdoutError(_ errorNumber: Int32) -> Never {
    ProgressLine.remove()
    ProcessGroup.killAll()
    if errorNumber == EPIPE { Signals.die(by: SIGPIPE) }
    let status = ExitStatus.ioError.rawValue
    let reason = unsafe String(cString: strerror(errorNumber))
    Console().error("cannot write to stdout: \(reason)", exitCode: status)
    exit(status)
  }
}
