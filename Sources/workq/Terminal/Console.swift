internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The program's two outputs: data on stdout, diagnostics on stderr; unbuffered, unless data is held.
struct Console {
  /// The kind of a message, which decides its colour, and its syslog(3) priority in the journal.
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

  private let settings: OutputSettings
  var isQuiet: Bool { settings.isQuiet }
  var isVerbose: Bool { settings.isVerbose }
  var isJSON: Bool { settings.isJSON }
  private let stdoutBuffer: StdoutBuffer

  init(
    _ settings: OutputSettings = OutputSettings(), bufferCapacity limit: Int = 0,
    errorNumber error: Int32? = nil
  ) {
    (self.settings, stdoutBuffer) = (settings, StdoutBuffer(capacity: limit, errorNumber: error))
  }

  static var stdoutIsTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
  static var stderrIsTerminal: Bool { isatty(STDERR_FILENO) == 1 }
  /// Whether stdout is a terminal whose cursor can be moved.
  static var stdoutSupportsRedraw: Bool { Terminal.hasWindowSize(STDOUT_FILENO) && canMoveCursor }
  /// The same for stderr.
  static var stderrSupportsRedraw: Bool { Terminal.hasWindowSize(STDERR_FILENO) && canMoveCursor }
  private static var canMoveCursor: Bool { ![nil, "dumb"].contains(Environment["TERM"]) }

  /// Lines of data that are not written to stdout yet.
  private final class StdoutBuffer {
    var bytes: [UInt8] = []
    /// The maximum to hold, in bytes.
    let capacity: Int
    var hasFlushed = false
    /// The error number of the first failure; nil when the program exits at once then.
    var errorNumber: Int32?

    init(capacity: Int, errorNumber: Int32?) { (self.capacity, self.errorNumber) = (capacity, errorNumber) }
  }

  /// A console that keeps up to `limit` bytes of data until `flush()`, or until something else is written.
  func buffered(capacity limit: Int = 16 << 20) -> Console { Console(settings, bufferCapacity: limit) }

  /// A console that drops data after stdout has failed, so that its user can end in order.
  func recordingStdoutError() -> Console { Console(settings, errorNumber: 0) }

  /// The error number of the first failure of stdout (`recordingStdoutError()`).
  var stdoutErrorNumber: Int32? { stdoutBuffer.errorNumber == 0 ? nil : stdoutBuffer.errorNumber }

  /// Whether data that was held has been written.
  var hasFlushed: Bool { stdoutBuffer.hasFlushed }

  /// Writes the held data.
  func flush() {
    guard !stdoutBuffer.bytes.isEmpty else { return }
    stdoutBuffer.hasFlushed = true
    switch stdoutBuffer.errorNumber {
    case nil: Self.writeOrExit(stdoutBuffer.bytes, to: STDOUT_FILENO, startsLine: true)
    case 0: stdoutBuffer.errorNumber = ProgressLine.write(stdoutBuffer.bytes, to: STDOUT_FILENO)
    default: break
    }
    stdoutBuffer.bytes.removeAll(keepingCapacity: stdoutBuffer.capacity > 0)
  }

  /// Writes a line of data.
  func print(_ line: String) {
    stdoutBuffer.bytes.append(contentsOf: line.utf8)
    stdoutBuffer.bytes.append(UInt8(ascii: "\n"))
    if stdoutBuffer.bytes.count > stdoutBuffer.capacity { flush() }
  }

  /// Writes an object of `--json`.
  func print(_ object: JSONObject) { print(object.serialized) }

  /// Writes a result: with `--json` the object, or else the line, unless `--quiet` was given.
  func print(json object: JSONObject, orText line: String) {
    if isJSON { print(object) } else if !isQuiet { print(line) }
  }

  /// Writes data unchanged.
  func print(bytes: [UInt8]) { relay(bytes[...], to: .stdout) }

  /// Writes another program's output, byte for byte.
  func relay(_ bytes: ArraySlice<UInt8>, to stream: OutputStream) {
    flush()
    Self.writeOrExit(Array(bytes), to: stream.rawValue)
  }

  /// Writes an object of `--log json`.
  func logJSON(_ object: JSONObject) {
    flush()
    Self.writeOrExit(Array("\(object.serialized)\n".utf8), to: STDERR_FILENO, startsLine: true)
  }

  /// Reports progress.
  func info(_ text: @autoclosure () -> String) {
    if !isQuiet { writeDiagnostic(text(), severity: .info) }
  }

  /// Says what is allowed and may not be meant: only at a terminal, because cron mails every line.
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

  /// Reports failed tasks, also with `--quiet`.
  func alwaysWarn(_ text: String) {
    writeDiagnostic(text, severity: .warning)
  }

  /// Reports why the program exits, with this code.
  func error(_ text: String, exitCode status: Int32) {
    if settings.logsJSON { return logJSON([.time: WallClock.iso8601, .error: text, .code: status]) }
    writeDiagnostic(text, severity: .error)
  }

  /// Asks the user at the terminal.
  ///
  /// - Returns: whether the answer was yes.
  func promptYesOrNo(_ question: String) -> Bool {
    Self.writeOrExit(Array("\(question) [y/N] ".utf8), to: STDERR_FILENO)
    _ = Interruption.waitSendingHeartbeats(for: STDIN_FILENO, events: POLLIN)
    guard let answer = readLine() else {
      Self.writeOrExit([0x0a], to: STDERR_FILENO)
      return false
    }
    ProgressLine.didEchoNewline()
    return ["y", "yes"].contains(answer.lowercased())
  }

  /// Sanitized, because it may contain untrusted text.
  private func writeDiagnostic(_ text: String, severity style: Severity) {
    if settings.logsJSON {
      return logJSON([.time: WallClock.iso8601, .event: "message", .message: text])
    }
    flush()
    let lines =
      text.isPrintableASCII ? [text[...]] : text.split(separator: "\n", omittingEmptySubsequences: false)
    let priority = Self.stderrIsJournal ? "<\(style.rawValue)>" : ""
    let text = lines.map { String($0).sanitized }.joined(separator: "\n\(priority)")
    var name = "workq:"
    if let color = style.ansiColorCode, showsColor(on: STDERR_FILENO) {
      name = "\u{1b}[\(color)m\(name)\u{1b}[0m"
    }
    let time = settings.hasTimestamps ? "\(WallClock.iso8601) " : ""
    Self.writeOrExit(Array("\(priority)\(time)\(name) \(text)\n".utf8), to: STDERR_FILENO, startsLine: true)
  }

  /// Whether stderr is the journal's socket (`JOURNAL_STREAM` of systemd.exec(5)), which takes priorities.
  private static let stderrIsJournal: Bool = {
    var status = stat()
    guard let stream = Environment["JOURNAL_STREAM"], unsafe fstat(STDERR_FILENO, &status) == 0 else {
      return false
    }
    return stream == "\(status.st_dev):\(status.st_ino)"
  }()

  func showsColor(on descriptor: Int32) -> Bool {
    settings.usesColor ?? (Terminal.hasWindowSize(descriptor) && Environment["NO_COLOR"] == nil)
  }

  /// Writes all bytes, or exits.
  ///
  /// Exits silently when the reader is gone, and with the reason when stdout cannot be written. The broker requeues
  /// running tasks.
  private static func writeOrExit(_ bytes: [UInt8], to descriptor: Int32, startsLine: Bool = false) {
    let code = ProgressLine.write(bytes, to: descriptor, startsLine: startsLine)
    // A failure of stderr cannot be reported, and nobody reads a terminal that was closed.
    guard code != 0, descriptor == STDOUT_FILENO, code != EIO || !OutputRelay.isStdoutTerminal else { return }
    exitAfterStdoutError(code)
  }

  /// Exits if the reader of stdout is gone, as a write would: a command that writes there itself fails of that.
  func exitIfStdoutIsBroken() {
    if OutputRelay.hasStdoutLostReader { Self.exitAfterStdoutError(EPIPE) }
  }

  private static func exitAfterStdoutError(_ code: Int32) -> Never {
    ProgressLine.remove()
    ProcessGroup.killAll()
    if code == EPIPE { Signals.die(by: SIGPIPE) }
    let status = ExitStatus.ioError.rawValue
    Console().error("cannot write to stdout: \(unsafe String(cString: strerror(code)))", exitCode: status)
    exit(status)
  }
}

extension QueueSetupEvent {
  /// Prints it: a new work queue, and a missing permission, since an administrator can grant it; the rest with `-v`.
  func report(to console: Console) {
    let risk = "a task is lost if its work queue is full, missing or unavailable when its delay ends"
    switch self {
    // The tutorial's queue is no surprise; another name can be a slip.
    case .created(ConnectionSettings.defaultQueue): break
    case .created(let queue):
      let isList = queue.utf8.contains(UInt8(ascii: ","))
      console.info(
        "declared the missing queue '\(queue)'"
          + (isList ? " (--queue accepts only one name; to add other queues, use 'work --also')" : ""))
    case .fellBackToClassic(let queue, let reason):
      console.debug(
        "cannot declare '\(queue)' as a quorum queue: \(reason); using a classic queue, so \(risk)")
    case .mayIgnoreQuorumArguments(let queue, let broker):
      console.warning("\(broker) may not treat '\(queue)' as a quorum queue; then \(risk)")
    case .fellBackToLegacyName(let queue, let former, let reason):
      console.warning(
        "cannot declare queue '\(queue)': \(reason); using '\(former)', as workq 1.0 does, so \(risk) "
          + "(to avoid this, grant permission to configure and read '\(queue)')")
    }
  }
}

enum ResourceAlarm {
  /// Why a broker blocks publishers, in RabbitMQ's terms: "memory alarm" for "low on memory".
  static func description(of reason: String) -> String {
    ["low on memory": "memory alarm", "low on disk": "disk alarm"][reason] ?? Quoted.escaped(reason)
  }
}
