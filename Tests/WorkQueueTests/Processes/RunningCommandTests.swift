import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests `Command` with real programs, and without a broker.
@Suite(.alone) struct RunningCommandTests {
  private func makeTask(
    _ body: [UInt8] = [], _ properties: Message.Properties = .init(), number: Int = 1
  ) -> HeldTask {
    let task = HeldTask(Delivery(Message(body: body, properties: properties)), from: TaskQueue("q"), at: .now)
    task.beginAttempt(number: number, attempt: 1, at: .now)
    return task
  }

  private func options(_ arguments: String...) -> Command.Options {
    let path = ProcessInfo.processInfo.environment["PATH"] ?? "/usr/bin:/bin"
    var options = Command.Options()
    options.program = .arguments(arguments.map { Array($0.utf8) })
    options.environment = [Array("PATH=\(path)".utf8)]
    options.outputMode = .grouped
    return options
  }

  private struct Result: Equatable {
    var status: Int32
    var output: String
    var error: String
  }

  /// Runs the command with a body until it exits.
  private func run(
    _ options: Command.Options, _ body: [UInt8] = [], _ properties: Message.Properties = .init()
  ) throws -> Result {
    let command = Command(options)
    let child = try command.start(makeTask(body, properties))
    var output: [UInt8] = []
    var error: [UInt8] = []
    let sink: CommandOutput.Sink = { stream, bytes in
      if stream == .stdout { output += bytes } else { error += bytes }
    }
    var status: Int32?
    try waitUntil("the command exits") {
      child.output.readAvailable(into: sink)
      status = child.reapIfExited()
      return status != nil
    }
    var byteBudget = Int.max
    let drainResult = child.output.drain(byteBudget: &byteBudget, into: sink)
    #expect(drainResult == .complete)
    return Result(
      status: try #require(status), output: String(decoding: output, as: UTF8.self),
      error: String(decoding: error, as: UTF8.self))
  }

  @Test func `a program that was there at first may be missing for a moment, as during an update`() throws {
    let file = try TemporaryFile("#!/bin/sh\n")
    chmod(file.path, 0o755)
    let command = Command(options(file.path))
    try FileManager.default.removeItem(atPath: file.path)
    let failure = #expect(throws: RunResult.self) { try command.start(makeTask()) }
    guard case .unrunnable(_, isTemporary: true) = failure else {
      Issue.record("\(String(describing: failure))")
      return
    }
  }

  @Test func `the command reads the body byte for byte from a read-only stdin`() throws {
    let body = (0..<300_000).map { UInt8(truncatingIfNeeded: $0 % 251) }
    let sum = try run(options("cksum"), body).output
    let expected = try Program("/usr/bin/cksum", []).run(input: body).output
    #expect(sum == expected)
    try expect(run(options("wc", "-c")).output, equals: "0\n")
    let writer = try run(options("sh", "-c", "echo x >&0"), [1])
    #expect(writer.status != 0)
  }

  @Test func `the command has its own process group, default signals and four descriptors`() throws {
    // The command must inherit neither the signals that this process ignores, nor the signals that it blocks.
    let script = """
      grep -E 'Sig(Blk|Ign)' /proc/self/status; ls /proc/self/fd | wc -l; ps -o pid=,pgid= -p $$ | xargs
      """
    var blocked = sigset_t()
    sigemptyset(&blocked)
    sigaddset(&blocked, SIGUSR1)
    pthread_sigmask(SIG_BLOCK, &blocked, nil)
    signal(SIGUSR2, SIG_IGN)
    let leak = open("/dev/null", O_RDONLY)
    defer {
      pthread_sigmask(SIG_UNBLOCK, &blocked, nil)
      signal(SIGUSR2, SIG_DFL)
      close(leak)
    }
    let lines = try run(options("sh", "-c", script)).output.split(separator: "\n").map(String.init)
    try #require(lines.count == 4)
    #expect(lines[0].hasSuffix("0000000000000000"))
    #expect(lines[1].hasSuffix("0000000000000000"))
    #expect(Int(lines[2].trimmingCharacters(in: .whitespaces)) == 5, "and the directory that ls reads")
    let numbers = lines[3].split(separator: " ")
    #expect(numbers.count == 2)
    #expect(numbers[0] == numbers[1])
  }

  @Test func `the command receives its arguments unchanged`() throws {
    let arguments = ["printf", "<%s>", "", "a  b", "$HOME", "*", "'\"\\", "-n"]
    var options = options("printf")
    options.program = .arguments(arguments.map { Array($0.utf8) } + [[0xff, 0xfe]])
    let child = try Command(options).start(makeTask())
    var output: [UInt8] = []
    try waitUntil("printf exits") { child.reapIfExited() != nil }
    var byteBudget = Int.max
    let drainResult = child.output.drain(byteBudget: &byteBudget) { _, bytes in output += bytes }
    #expect(drainResult == .complete)
    #expect(output == Array("<><a  b><$HOME><*><'\"\\><-n><".utf8) + [0xff, 0xfe] + Array(">\n".utf8))
  }

  @Test func `the command's environment has the worker's and the task's variables that fit`() throws {
    var properties = Message.Properties()
    properties.messageID = "id 1"
    let large = (0..<20).map { (name: "large\($0)", size: 16_000) } + [(name: "x-big", size: 120_000)]
    properties.headers = ["n": .int32(5)]
    for (name, size) in large { properties.headers?[name] = .text(String(repeating: "x", count: size)) }
    let lines = try run(options("env"), [], properties).output.split(separator: "\n").map(String.init)
    #expect(lines.contains("WORKQ_MESSAGE_ID=id 1"))
    #expect(lines.contains("WORKQ_HEADER_N=5"))
    #expect(lines.contains("WORKQ_QUEUE=q"))
    #expect(lines.contains("WORKQ_ATTEMPT=1"))
    #expect(lines.contains("WORKQ_RESULT_FD=3"))
    #expect(!lines.contains { $0.hasPrefix("WORKQ_HEADER_X_BIG") })
    #expect(lines.contains { $0.hasPrefix("PATH=") })
  }

  @Test func `passes the body as the last argument, and refuses a body that cannot be one`() throws {
    var options = options("printf", "<%s>")
    options.passesBodyAsArgument = true
    try expect(run(options, Array("a b\nc".utf8)).output, equals: "<a b\nc>\n")
    try expect(run(options, []).output, equals: "<>\n")
    try expect(run(options, [0xff]).output, equals: "<\u{fffd}>\n")
    for body in [[0x61, 0], [UInt8](repeating: 65, count: 131_072)] {
      #expect(throws: RunResult.self) { try run(options, body) }
    }
    try expect(run(options, [UInt8](repeating: 65, count: 131_071)).output.utf8.count, equals: 131_074)
  }

  @Test func `runs the body as a shell command line`() throws {
    var options = options()
    options.program = .shell
    let result = try run(options, Array("echo $WORKQ_QUEUE; cat; exit 3".utf8))
    #expect(result == Result(status: 3 << 8, output: "q\n", error: ""))
    #expect(throws: RunResult.self) { try run(options, [0x61, 0]) }
  }

  @Test func `reports why a command cannot be run`() throws {
    func failure(_ name: String) -> RunResult? {
      do {
        _ = try run(options(name))
        return nil
      } catch {
        return error as? RunResult
      }
    }
    let file = try TemporaryFile(executable: "no program")
    #expect(
      failure("no-such-command")
        == .unrunnable(
          "cannot run 'no-such-command': No such file or directory (it is not in PATH: give its full path, or set PATH)",
          isTemporary: false))
    #expect(failure("") == .unrunnable("cannot run '': No such file or directory", isTemporary: false))
    let hint = "is it a program? a script needs: chmod +x"
    #expect(
      failure("/etc") == .unrunnable("cannot run '/etc': Permission denied (\(hint))", isTemporary: false))
    #expect(
      failure(file.path)
        == .unrunnable(
          "cannot run '\(file.path)': Exec format error (a script needs a first line like #!/bin/sh)",
          isTemporary: false))
    let busy = open(file.path, O_WRONLY | O_CLOEXEC)
    try #require(busy >= 0)
    defer { close(busy) }
    #expect(
      failure(file.path) == .unrunnable("cannot run '\(file.path)': Text file busy", isTemporary: true))
  }

  @Test func `stops a command's background processes when the command exits`() throws {
    let result = try run(options("sh", "-c", "sleep 600 & echo $!"))
    let pid = try #require(pid_t(result.output.trimmingCharacters(in: .whitespacesAndNewlines)))
    try waitUntil("the background process has exited") { !isAlive(pid) }
  }

  @Test func `stops a command and its process group when its owner is released`() throws {
    var child: ChildProcess? = try Command(options("sh", "-c", "sleep 600 & wait")).start(makeTask())
    let pid = try #require(child?.pid)
    let status = child?.reapIfExited()
    #expect(status == nil)
    child = nil
    try waitUntil("the process group has exited") { kill(-pid, 0) == -1 && errno == ESRCH }
  }

  @Test(arguments: [(OutputMode.grouped, "out\n"), (.captured, "out")])
  func `adds a missing final newline only to grouped output`(mode: OutputMode, output: String) throws {
    var options = options("printf", "out")
    options.outputMode = mode
    try expect(run(options), equals: Result(status: 0, output: output, error: ""))
  }

  @Test func `adds no newline to binary output that ends with text`() throws {
    let result = try run(options("sh", "-c", "printf '\\0'; head -c 5000 /dev/zero | tr '\\0' x"))
    #expect(result.output.utf8.count == 5001)
  }

  @Test func `passes tagged output on line by line until the command exits`() throws {
    var options = options("sh", "-c", "echo out; echo err >&2; printf rest")
    options.outputMode = .tagged
    let child = try Command(options).start(makeTask(number: 9))
    var output: [UInt8] = []
    var error: [UInt8] = []
    let sink: CommandOutput.Sink = { stream, bytes in
      if stream == .stdout { output += bytes } else { error += bytes }
    }
    #expect(child.output.writeEnds.stdout != child.output.writeEnds.stderr)
    try waitUntil("the complete lines are passed on") {
      child.output.readAvailable(into: sink)
      return output.count >= 8 && error.count >= 8
    }
    try waitUntil("the command exits") { child.reapIfExited() != nil }
    try drain(child.output, sink)
    #expect(child.output.stderrExcerpt.tail == Array("err\n".utf8))
    #expect(String(decoding: output, as: UTF8.self) == "[9] out\n[9] rest\n")
    #expect(String(decoding: error, as: UTF8.self) == "[9] err\n")
  }

  @Test(arguments: [OutputMode.grouped, .captured])
  func `passes a command's output of 1 MB on in bounded parts`(mode: OutputMode) throws {
    var options = options("sh", "-c", "yes 1234567 | head -c 1000000")
    options.outputMode = mode
    let child = try Command(options).start(makeTask())
    try waitUntil("the command exits") {
      child.output.readAvailable { _, _ in }
      return child.reapIfExited() != nil
    }
    var totalBytes = 0
    var maxBytesInTurn = 0
    var turnCount = 0
    try waitUntil("all output is passed on") {
      var byteBudget = 100_000
      var bytesInTurn = 0
      let drainResult = child.output.drain(byteBudget: &byteBudget) { _, bytes in bytesInTurn += bytes.count }
      turnCount += 1
      totalBytes += bytesInTurn
      maxBytesInTurn = max(maxBytesInTurn, bytesInTurn)
      return drainResult == .complete
    }
    #expect(totalBytes == 1_000_000)
    #expect(turnCount > 5)
    #expect(maxBytesInTurn < 200_000)
  }

  @Test(arguments: [OutputMode.grouped, .tagged, .passthrough])
  func `keeps the last 1024 bytes of stderr`(mode: OutputMode) throws {
    var options = options("sh", "-c", "seq 1 2000 >&2")
    options.outputMode = mode
    let child = try Command(options).start(makeTask())
    try waitUntil("the command exits") { child.reapIfExited() != nil }
    try drain(child.output) { _, _ in }
    let tail = child.output.stderrExcerpt.tail
    #expect(tail.count == 1024)
    #expect(tail.suffix(10) == Array("1999\n2000\n".utf8)[...])
  }

  @Test func `passes stdout on together with stderr only when both are the same file`() throws {
    let firstFile = try TemporaryFile("")
    let secondFile = try TemporaryFile("")
    let files = [firstFile, secondFile].map { open($0.path, O_WRONLY | O_CLOEXEC) }
    let null = open("/dev/null", O_WRONLY | O_CLOEXEC)
    defer { for file in files + [null] { close(file) } }
    #expect(OutputRelay(stdout: files[0], stderr: files[0]).mergesStdoutAndStderr)
    #expect(!OutputRelay(stdout: files[0], stderr: files[1]).mergesStdoutAndStderr)
    #expect(
      !OutputRelay(stdout: null, stderr: null).mergesStdoutAndStderr,
      "where nothing is kept there is no order")
  }

  private func drain(_ output: CommandOutput, _ sink: CommandOutput.Sink) throws {
    try waitUntil("all output is passed on") {
      var byteBudget = CommandOutput.maxBytesPerTurn
      return output.drain(byteBudget: &byteBudget, into: sink) == .complete
    }
  }

  private func isAlive(_ pid: pid_t) -> Bool {
    let status = try? String(contentsOfFile: "/proc/\(pid)/status", encoding: .utf8)
    return status.map { !$0.contains("State:\tZ") } ?? false
  }

  @Test func `a binary for another processor is not taken for a script`() throws {
    var binary = try Data(contentsOf: URL(filePath: "/bin/true"))
    // These two bytes of an ELF header name the processor.
    binary.replaceSubrange(18..<20, with: [0xff, 0x7f])
    let file = try TemporaryFile("")
    try binary.write(to: URL(filePath: file.path))
    chmod(file.path, 0o755)
    let failure = #expect(throws: RunResult.self) { try Command(options(file.path)).start(makeTask()) }
    let reason = "Exec format error (is it a program for another processor or system?)"
    #expect(failure == .unrunnable("cannot run '\(file.path)': \(reason)", isTemporary: false))
  }
}

extension ChildProcess {
  /// Reaps the command if it has exited, and returns its status from wait(2); nil while the command runs.
  fileprivate func reapIfExited() -> Int32? {
    var information = siginfo_t()
    waitid(P_PID, id_t(pid), &information, WEXITED | WNOHANG | WNOWAIT)
    return information.si_signo == SIGCHLD ? killGroupAndReap() : nil
  }
}
