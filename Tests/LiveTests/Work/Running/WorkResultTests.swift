import Foundation
import TestSupport
import Testing

/// Results on descriptor 3 from a command that runs once for each task.
@Suite(.live) struct WorkResultTests {
  /// The headers of the parked tasks, by their bodies.
  private func parked(_ queue: String) throws -> [String: [String: Any]] {
    let result = try Program.workq("peek", "--json", "-c", "100", "\(queue).failed").run()
    return try result.outputLines.reduce(into: [:]) { parked, line in
      let object = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      parked[object?["body"] as? String ?? ""] = object?["headers"] as? [String: Any]
    }
  }

  @Test func `a line on descriptor 3 overrides the exit status`() throws {
    let queue = freshQueue()
    try publish(["good", "bad", "busy"], to: queue)
    let script = """
      read x
      case $x in
        good) echo 0 >&3; exit 9 ;;
        bad) echo '65 not a picture' >&$WORKQ_RESULT_FD ;;
        busy) echo 75 retry-in=37s slow down >&3 ;;
      esac
      """
    let result = try worker(queue, ["-v", "--count", "3"], script: script).run()
    #expect(result.status == 1)
    #expect(result.error.contains("[1] good: done in "), "\(result.error)")
    #expect(
      result.error.contains("[2] bad: attempt 1 of 5 failed: not a picture (exit status 65), after "),
      "\(result.error)")
    #expect(result.error.containsWhole("1 task failed: not a picture; 1 parked in"), "\(result.error)")
    let headers = try #require(try parked(queue)["bad"])
    #expect(headers["x-workq-reason"] as? String == "not a picture")
    #expect(headers["x-workq-exit-status"] as? Int == 65)
    let failed = try Program.workq("failed", queue).run()
    #expect(failed.output.contains("not a picture"), "\(failed.output)")
    #expect(
      result.error.contains("[3] busy: attempt 1 of 5 failed: slow down (exit status 75), after "),
      "\(result.error)")
    // The requested delay is rounded up to the next delay of the retry schedule.
    #expect(result.error.contains("; retry in 40 s"), "\(result.error)")
    try expectWaiting(in: retryQueue(of: queue, after: .seconds(40)), equals: 1)
  }

  @Test func `the exit status is the result when the command closes descriptor 3`() throws {
    let queue = freshQueue()
    try publish(["a", "b"], to: queue)
    let script = "exec 3>&-; read x; [ $x = a ]"
    let result = try worker(queue, ["--count", "2", "--on-failure", "park"], script: script).run()
    #expect(result.status == 1)
    #expect(result.error.contains("[2] b: attempt 1 of 5 failed: exit status 1, "), "\(result.error)")
  }

  @Test func `a signal or a timeout overrides a result line`() throws {
    let queue = freshQueue()
    try publish(["signal", "timeout"], to: queue)
    let script = "read x; echo 0 >&3; if [ $x = signal ]; then kill -KILL $$; fi; exec sleep 600"
    let options = ["--count", "2", "--timeout", "2s", "--on-failure", "park"]
    let result = try worker(queue, options, script: script).run()
    #expect(result.status == 1)
    #expect(
      result.error.contains("[1] signal: attempt 1 of 5 failed: killed by SIGKILL (out of memory?), "),
      "\(result.error)")
    #expect(
      result.error.contains("[2] timeout: attempt 1 of 5 failed: timed out after 2 s; "), "\(result.error)")
  }

  @Test func `an invalid result line stops the command and fails the task, quoting the line`() throws {
    let queue = freshQueue()
    let commands = [
      ("echo '#99 0' >&3; sleep 600", "no result on descriptor 3: '#99 0'"),
      ("echo 0 >&3; echo 0 >&3; sleep 600", "no result on descriptor 3: '0'"),
      ("yes x | tr -d '\\n' >&3", "a line of more than 4096 bytes on descriptor 3: 'xxx"),
      ("yes 'no result' >&3", "no result on descriptor 3: 'no result'"),
      ("printf 300 >&3", "no result on descriptor 3: '300'"),
    ]
    try publish(commands.map { $0.0 }, to: queue)
    let options = ["--shell", "--count", "\(commands.count)", "--on-failure", "park"]
    let result = try Program.workq(["work", "-q", queue] + options).run()
    #expect(result.status == 1)
    let parked = try parked(queue)
    for (command, reason) in commands {
      #expect(result.error.contains(": attempt 1 of 5 failed: \(reason)"), "\(result.error)")
      let recorded = parked[command]?["x-workq-reason"] as? String
      #expect(recorded?.hasPrefix(reason) == true, "\(recorded ?? "")")
    }
  }

  @Test func `the last line needs no newline, and an open descriptor 3 does not delay the result`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let script = "setsid sleep 60 & echo $!; printf '7 half a line' >&3"
    let result = try worker(queue, ["--count", "1", "--on-failure", "drop"], script: script).run()
    #expect(result.status == 1)
    #expect(
      result.error.contains("[1] a: attempt 1 of 5 failed: half a line (exit status 7), "), "\(result.error)"
    )
    if let pid = result.outputLines.first.flatMap({ Int32($0) }) { kill(pid, SIGKILL) }
  }

  @Test func `--log json reports the command's reason`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--count", "1", "--log", "json"], script: "echo 1 no disk >&3").run()
    #expect(result.error.contains(#""error":"no disk","event":"failed","exit_status":1"#), "\(result.error)")
  }

  @Test func `does not pass NOTIFY_SOCKET and WATCHDOG_USEC to the command`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    var program = worker(
      queue, ["--count", "1"], script: "env | grep -cE '^(NOTIFY_SOCKET|WATCHDOG_)'; true")
    program.environment["NOTIFY_SOCKET"] = "/nonexistent"
    program.environment["WATCHDOG_USEC"] = "1000000"
    try expect(program.run().output, equals: "0\n")
  }

  /// Beyond eight commands, the worker watches their pipes through epoll(7).
  @Test func `reads the output and the result lines of many commands while they run`() throws {
    let queue = freshQueue()
    try publish((1...12).map { "\($0)" }, to: queue)
    let script = "echo running; read line <\"$0\"; echo nonsense >&3; exec sleep 600"
    let gate = try NamedPipe()
    let options = ["-j", "12", "--count", "12", "--output", "tagged", "--on-failure", "drop"]
    let worker = try Program.workq(["work", "-q", queue] + options + ["--", "sh", "-c", script, gate.path])
      .start()
    try worker.waitForOutput("running", count: 12)
    try gate.write(String(repeating: "\n", count: 12))
    // The malformed line ends each command, which would otherwise sleep.
    let result = try worker.end()
    #expect(result.error.containsWhole("12 dropped"), "\(result.error)")
  }

  @Test func `runs more jobs than the soft limit on open files would allow`() throws {
    let queue = freshQueue()
    try publish((1...50).map { "\($0)" }, to: queue)
    let gate = try NamedPipe()
    let script = """
      ulimit -S -n 64
      exec "$0" work -q "$1" -j 50 --count 50 --output tagged -- sh -c 'echo running; read line <"$0"' "$2"
      """
    let worker = try shell(script, queue, gate.path).start()
    // No command ends before the gate opens, so all of them run at once.
    try worker.waitForOutput("running", count: 50)
    try gate.write(String(repeating: "\n", count: 50))
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.containsWhole("50 done"), "\(result.error)")
  }
}
