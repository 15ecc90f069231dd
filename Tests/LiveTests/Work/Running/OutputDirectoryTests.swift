import Foundation
import TestSupport
import Testing

/// `workq work --output-dir`.
@Suite(.live) struct OutputDirectoryTests {
  private let queue = freshQueue("logs")
  private let scratch: ScratchDirectory

  init() throws { scratch = try ScratchDirectory() }

  private var directory: String { "\(scratch.path)/new/logs" }

  private func work(_ options: [String], script: String) -> Program {
    worker(queue, ["--output-dir", directory] + options, script: script)
  }

  /// Returns the contents of the files by their paths.
  private func files() throws -> [String: String] {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
    return try names.reduce(into: [:]) { files, name in
      files["\(directory)/\(name)"] = try String(contentsOfFile: "\(directory)/\(name)", encoding: .utf8)
    }
  }

  @Test func `a file has both outputs in order while its command runs, and after the worker is killed`()
    throws
  {
    let gate = try NamedPipe()
    defer { try? gate.write("\n\n") }
    try publish(["/films/a.mkv", "/films/b.mkv"], to: queue)
    let script = "cat; echo 1 >&2; echo 2 >/dev/stdout; echo 3 >/dev/stderr; printf 4; read x <'\(gate.path)'"
    let worker = try work(["-j", "2", "--quiet"], script: script).start()
    let expected: Set = ["/films/a.mkv1\n2\n3\n4", "/films/b.mkv1\n2\n3\n4"]
    try waitUntil("both files are written") { try Set(files().values) == expected }
    let path = try #require(try files().first { $0.value.contains("b.mkv") }?.key)
    #expect(path.contains("Z-b.mkv-"))
    try waitUntil("ps names the file") {
      try Program.workq("ps", queue, "--json").run().output.contains(#""output_file":"\#(path)""#)
    }
    worker.signal(SIGKILL)
    let result = try worker.end()
    #expect(result.output + result.error == "")
    try expect(Set(files().values), equals: expected)
  }

  @Test func `each attempt has a file, which the failure, the job log and the parked task name`() throws {
    let id = try Program.workq("publish", "-q", queue, "--print-id", "shop").succeed().outputLines[0]
    let options = ["--drain", "--json", "--on-failure", "requeue", "--max-attempts", "2"]
    let result = try work(options, script: "echo attempt $WORKQ_ATTEMPT; echo no space left >&2; exit 1")
      .run()
    let files = try files()
    #expect(Set(files.values) == ["attempt 1\nno space left\n", "attempt 2\nno space left\n"])
    for path in files.keys {
      #expect(path.contains("Z-shop-\(id)-"))
      #expect(result.error.contains("(output: \(path))"), "\(result.error)")
      #expect(result.outputLines.count { $0.contains(#""output_file":"\#(path)""#) } == 2, "\(result.output)")
    }
    #expect(!(result.output + result.error).contains("no space left"))

    let lastPath = try #require(files.first { $0.value.hasPrefix("attempt 2") }?.key)
    let host = try Program("/bin/uname", ["-n"]).succeed().outputLines[0]
    let list = try Program.workq("failed", queue, "--list").succeed().outputLines
    #expect(list.count == 2)
    #expect(list[1].hasSuffix("'shop': no space left (output: \(host):\(lastPath))"), "\(list)")
  }

  @Test func `--then still gets stdout, and only stdout`() throws {
    let next = freshQueue("next")
    try publish(["a"], to: queue)
    try work(["--drain", "--then", next], script: "head -c 200000 /dev/zero; echo note >&2").succeed()
    try expect(drain(next).map(\.bytes.count), equals: [200_000])
    try expect(files().values.map(\.utf8.count), equals: [200_005])
  }

  @Test func `a batch has one file, and so has each half that runs again`() throws {
    try publish(["good", "bad"], to: queue)
    let options = ["--count", "2", "--batch", "2", "--batch-wait", "1m", "--then", freshQueue("next")]
    let result = try work(options, script: "tasks=$(cat); echo $tasks; case $tasks in *bad*) exit 65; esac")
      .run()
    #expect(result.output == "")
    let names = try files().map { "\($0.key.firstMatch(of: /\dZ-([a-z]+)-/)?.1 ?? ""): \($0.value)" }
    #expect(names.sorted() == ["bad: bad\n", "batch: good bad\n", "good: good\n"])
  }

  @Test func `a daemon's later output goes to the file of its task`() throws {
    let gate = try NamedPipe()
    try publish(["a"], to: queue)
    let daemon = #"echo >"$1"; read x <"\#(gate.path)"; echo late"#
    let ready = "\(scratch.path)/ready"
    try work(["--drain"], script: "mkfifo \(ready); setsid sh -c '\(daemon)' sh \(ready) & read x <\(ready)")
      .succeed()
    try gate.write("\n")
    try waitUntil("the daemon has written") { try Array(files().values) == ["late\n"] }
  }

  @Test func `no task starts while no file can be created, and a removed directory is created again`() throws
  {
    let worker = try work(["--count", "1"], script: "cat").start()
    try waitUntil("the worker consumes") { try consumers(of: queue) == 1 }
    try FileManager.default.removeItem(atPath: directory)
    try "".write(toFile: directory, atomically: false, encoding: .utf8)
    try publish(["a"], to: queue)
    try worker.waitForError(
      "cannot create a file in '\(directory)': Not a directory; its tasks stay in the queue")
    try FileManager.default.removeItem(atPath: directory)
    try expect(worker.end().status, equals: 0)
    try expect(Array(files().values), equals: ["a"])
  }

  @Test(.enabled(if: SmallDisk.isPossible, "it needs a file system of its own"))
  func `on a disk that fills up, the running task is parked, and the next does not start`()
    throws
  {
    let disk = try SmallDisk()
    try publish(["a", "b"], to: queue)
    let worker = try worker(
      queue, ["--output-dir", disk.path, "--json"], script: "head -c 50000000 /dev/zero"
    ).start()
    try worker.waitForOutput("command_unavailable")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(
      result.error.ranges(of: "No space left on device, so that output is incomplete").count == 1,
      "\(result.error)")
    #expect(!result.output.contains(#""event":"done""#), "\(result.output)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
    #expect(result.outputLines.count { $0.contains(#""event":"output_failed""#) } == 1)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(
    .enabled(if: SmallDisk.isPossible, "it needs a file system of its own"),
    arguments: [([], "true"), (["--batch", "2"], "true"), (["--batch", "2"], "echo 0 >&3; echo 0 >&3")],
    ["classic", "quorum"])
  func `a success whose file is cut is parked with that reason, and does not run again`(
    mode: (options: [String], ending: String), type: String
  ) throws {
    let disk = try SmallDisk()
    let tasks = mode.options.isEmpty ? ["a"] : ["a", "b"]
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(tasks, to: queue)
    let options = ["--count", "\(tasks.count)", "--output-dir", disk.path] + mode.options
    let result = try worker(queue, options, script: "head -c 5000000 /dev/zero; \(mode.ending)").run()
    #expect(result.status == 1, "\(result.error)")
    try expectEmpty(queue)
    try expectWaiting(in: "\(queue).failed", equals: tasks.count)
    let parked = try #require(try SeenMessage.take(from: "\(queue).failed"))
    #expect(
      parked.headers["x-workq-reason"] as? String == "its output file is incomplete: No space left on device")
  }

  /// Returns a drain whose calls of fsync(2) strace(1) tampers with; a thread syncs a file first, and its directory second.
  private func drainWithSync(_ injection: String, options: String = "") -> Program {
    let line = """
      exec strace -f -D -qq -o /dev/null -e trace=fsync -e inject=fsync:\(injection) \
        "$0" work "$1" --drain --output-dir "$2" \(options) -- cat
      """
    return shell(line, queue, scratch.path)
  }

  @Test(arguments: [
    ("error=EIO:when=1", 1), ("error=EIO:when=2", 1), ("error=EINVAL", 0), ("error=EOPNOTSUPP", 0),
  ])
  func `a failed sync parks the task, unless the file system cannot sync`(injection: String, status: Int)
    throws
  {
    try publish(["a"], to: queue)
    let result = try drainWithSync(injection).run()
    #expect(result.status == status, "\(result.error)")
    #expect(result.error.contains("its output file is incomplete: Input/output error") == (status == 1))
  }

  @Test func `a slow sync delays the ack of its task, and no other job`() throws {
    try publish(["first"], to: queue)
    let worker = try drainWithSync("delay_enter=600s", options: "-j 2 -v").start()
    try worker.waitForStart(of: 1)
    let status = try String(contentsOfFile: "/proc/\(worker.pid)/status", encoding: .utf8)
    let tracer = try #require(status.firstMatch(of: /TracerPid:\s+([1-9]\d*)/).flatMap { Int32($0.1) })
    // The end of strace(1) lets the syncs continue.
    var isTraced = true
    defer { if isTraced { kill(tracer, SIGKILL) } }
    try waitUntil("a third thread syncs the file") {
      try FileManager.default.contentsOfDirectory(atPath: "/proc/\(worker.pid)/task").count == 3
    }
    try publish(["second"], to: queue)
    try worker.waitForStart(of: 2)
    try waitUntil("ps shows the first task") {
      try Program.workq("ps", queue, "--json").run().output.contains("first")
    }
    #expect(!worker.error.contains("done"), "\(worker.error)")
    kill(tracer, SIGKILL)
    isTraced = false
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.containsWhole("2 done"), "\(result.error)")
  }

  @Test(arguments: [
    (["--output-dir", "/dev/null/logs"], 73), (["--output-dir", "/bin/sh"], 73),
    (["--output-dir", "logs", "--resident"], 64), (["--output-dir", "logs", "--output", "tagged"], 64),
  ])
  func `refuses a directory that cannot be written, and options that contradict it`(
    options: [String], status: Int
  ) throws {
    let result = try worker(queue, options, script: "cat").run()
    #expect(Int(result.status) == status)
    #expect(result.error.contains("--output-dir"), "\(result.error)")
  }

  @Test(arguments: [[], ["--batch", "1"]])
  func `a command that cannot be started leaves no file`(mode: [String]) throws {
    try publish(["a"], to: queue)
    let options = ["--drain", "--output-dir", directory] + mode
    try expect(Program.workq(["work", "-q", queue] + options + ["--", "/no/such"]).run().status, equals: 78)
    try expect(files(), equals: [:])
  }

  @Test func `a task that is parked without a run leaves no file`() throws {
    try Program.workq("publish", "-q", queue, "-H", "x-workq-attempts:=9", "old").succeed()
    try expect(work(["--drain"], script: "true").run().status, equals: 1)
    try expect(files(), equals: [:])
  }

  @Test(.disabled(if: TestEnvironment.isSanitized, "a sanitizer has threads of its own"))
  func `only a worker with such a file has a second thread, whose files no command inherits`() throws {
    try publish(["a", "b"], to: queue)
    let script = "ls /proc/$PPID/task | wc -l; ls -l /proc/$$/fd | grep -c '[.]log$'; true"
    try expect(worker(queue, ["--count", "1"], script: script).succeed().output, equals: "1\n0\n")
    try work(["--count", "1"], script: script).succeed()
    try expect(Array(files().values), equals: ["2\n0\n"])
  }

  /// Each start of a command copies the descriptors of the worker's first thread.
  @Test(.disabled(if: TestEnvironment.isSanitized, "ThreadSanitizer needs a single table of descriptors"))
  func `only the second thread has such a file open`() throws {
    try publish(["a"], to: queue)
    try work(["--count", "1"], script: "ls -l /proc/$PPID/fd | grep -c '[.]log$'; true").succeed()
    try expect(Array(files().values), equals: ["0\n"])
  }
}
