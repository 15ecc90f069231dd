import Foundation
import TestSupport
import Testing

/// Tests that a worker survives refusals by the broker, updates of its command, and single bad tasks.
@Suite(.live) struct WorkRecoveryTests {
  private let queue = freshQueue("recovery")

  // MARK: Connections

  @Test(.everyVersion) func `a worker waits for a permission that is taken away and granted again`() throws {
    let user = "rights-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let url = proxy.url(of: .shared).replacing("guest:guest@", with: "\(user):secret@")
    let running = try worker(queue, script: "cat; echo").at(Broker.shared.with(url: url)).start()
    try running.wait(for: .consuming)
    try Broker.shared.setPermissions(of: user, configure: "^$", write: "^$", read: "^$")
    proxy.cut()
    try running.waitForError("access to queue '\(queue)' in vhost '/' refused")
    try Broker.shared.setPermissions(of: user)
    try running.wait(for: .reconnected)
    try publish(["after"], to: queue)
    try running.waitForOutput("after")
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
  }

  @Test func `a worker exits with 77 when access is refused for longer than --retry-for`() throws {
    let user = "rights-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let url = proxy.url(of: .shared).replacing("guest:guest@", with: "\(user):secret@")
    let running = try worker(queue, ["--retry-for", "1s"], script: "cat").at(Broker.shared.with(url: url))
      .start()
    try running.wait(for: .consuming)
    try Broker.shared.setPermissions(of: user, configure: "^$", write: "^$", read: "^$")
    proxy.cut()
    let result = try running.end()
    #expect(result.status == 77, "\(result.error)")
  }

  /// Publishes this number of tasks of 4 MiB.
  private func publishLarge(_ count: Int) throws {
    try publish(Array(repeating: String(repeating: "x", count: 4 << 20), count: count), to: queue)
  }

  /// The worker's memory limit allows 16 of these tasks in addition to the running task.
  ///
  /// If the broker has sent more, the end of the stream is behind unread tasks, so the worker may notice the lost
  /// connection only at the next heartbeat.
  @Test(.slow, arguments: [17, 20])
  func `a worker with its memory full of tasks notices a lost connection while commands run`(tasks: Int)
    throws
  {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    try publishLarge(tasks)
    let options = ["--prefetch", "\(tasks)", "--grace", "0s", "--heartbeat", "10s"]
    let running = try worker(queue, options, script: "echo started >&2; exec sleep 3600")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try running.wait(for: .started)
    try waitUntil("the worker's memory is full") {
      running.signal(SIGUSR1)
      return running.error.contains(" 16 prefetched")
    }
    proxy.cut()
    try running.wait(for: .connectionLost)
    try running.wait(for: .reconnected)
    running.signal(SIGTERM)
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `a worker stops within a minute although large tasks are in flight over a slow network`()
    throws
  {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    try publishLarge(10)
    // At this rate, the tasks take minutes to arrive.
    proxy.set(.limited(30_000))
    let running = try worker(queue, ["--prefetch", "10"], script: "cat >/dev/null")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try running.wait(for: .consuming)
    try waitUntil("the tasks are in flight") { try waiting(in: queue) == 0 }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    try waitUntil("the broker has the tasks again") { try waiting(in: queue) == 10 }
  }

  @Test(.slow) func `a worker that has only tasks to return does not wait for those in flight`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    try publishLarge(10)
    proxy.set(.limited(200_000))
    let script = "echo started >&2; exec sleep 3600"
    let running = try worker(queue, ["--prefetch", "10", "--grace", "0s"], script: script)
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try running.wait(for: .started)
    running.signal(SIGTERM)
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
    try waitUntil("the broker has the tasks again") { try waiting(in: queue) == 10 }
  }

  // MARK: Commands

  @Test(arguments: [["--no-ack"], ["--batch", "1"], ["--resident=lines", "--max-tasks", "1"]])
  func `tasks wait while the command is missing, and run when it is back`(options: [String]) throws {
    let file = try TemporaryFile("")
    let program = "\(file.path).job"
    defer { try? FileManager.default.removeItem(atPath: program) }
    let script = options.first == "--resident=lines" ? "read -r t && echo \"$t\" && echo 0 >&3" : "cat; echo"
    func install() throws {
      let new = try TemporaryFile(executable: "#!/bin/sh\n\(script)\n")
      try #require(rename(new.path, program) == 0)
    }
    try install()
    try publish(["first"], to: queue)
    let running = try Program.workq(["work", "-q", queue] + options + ["--", program]).start()
    try running.waitForOutput("first")
    try FileManager.default.removeItem(atPath: program)
    try publish(["second"], to: queue)
    try running.waitForError("No such file or directory; its tasks stay in the queue")
    try install()
    try running.waitForOutput("second")
    try running.waitForError("workq: the command can be run again\n")
    running.signal(SIGTERM)
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(!result.error.contains("retry in"), "no attempt was used: \(result.error)")
  }

  @Test(arguments: [[], ["--batch", "10"]])
  func `a task whose script calls a missing program fails alone`(options: [String]) throws {
    try publish(["a", "pdf", "b"], to: queue)
    let script = "if grep -q pdf; then nosuch; fi"
    let result = try worker(queue, ["--drain", "--max-attempts", "1"] + options, script: script).run()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.error.containsWhole("1 task failed: exit status 127"), "\(result.error)")
    try expectEmpty(queue)
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test func `a resident command that dies of one task gets the others`() throws {
    try publish(["bad", "a", "b"], to: queue)
    let script = "while read -r t; do [ $t = bad ] && exit 3; echo $t; echo 0 >&3; done"
    let options = ["--drain", "--max-attempts", "2", "--retry-delay", "100ms", "--wait-for-retries"]
    let result = try worker(queue, ["--resident=lines"] + options, script: script).run()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.output == "a\nb\n")
    #expect(
      result.error.containsWhole("1 task failed: ended without a result: exit status 3"), "\(result.error)")
  }

  @Test func `a resident command that never gives a result cannot be run`() throws {
    try publish((1...20).map { "\($0)" }, to: queue)
    let result = try worker(queue, ["--resident=lines"], script: "read -r t; exit 3").run()
    #expect(result.status == 78, "\(result.error)")
    #expect(result.error.contains("it ended before its first result"), "\(result.error)")
  }

  @Test func `a resident command that closes its input and ignores SIGTERM costs no processor time`() throws {
    try publish(["a"], to: queue)
    let script = "trap '' TERM; read -r t; exec <&-; echo closed >&2; exec sleep 3600"
    let running = try worker(
      queue, ["--resident=lines", "--timeout", "100ms", "--kill-after", "1h"], script: script
    ).start()
    try running.waitForError("closed")
    try expectIdle(running)
    running.signal(SIGTERM)
    running.signal(SIGKILL)
  }

  // MARK: Pauses

  @Test func `a pause ends with a task that is parked for what it is`() throws {
    try publish((1...5).map { "bad \($0)" } + ["good"], to: queue)
    let options = ["--pause-after", "3", "--retry-delay", "100ms", "--drain"]
    let result = try worker(queue, options, script: "read -r t; echo $t; [ \"$t\" = good ] || exit 65").run()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.output.hasSuffix("good\n"), "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 5)
  }

  @Test func `a pause tries another task when one cannot succeed`() throws {
    try publish(["stuck", "good"], to: queue)
    let options = ["--pause-after", "1", "--retry-delay", "1s", "--max-attempts", "2"]
    let running = try worker(queue, options, script: "read -r t; [ $t = good ] && echo $t").start()
    try running.waitForOutput("good")
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
  }

  // MARK: Attempts

  @Test func `a task without attempts left is parked with the reason of its last run`() throws {
    try publish(["task"], to: queue)
    let first = try worker(
      queue, ["--count", "1", "--retry-delay", "100ms"], script: "echo no disk >&2; exit 7"
    ).run()
    #expect(first.status == 0, "\(first.error)")
    try waitUntil("the retry is due") { try waiting(in: queue) == 1 }
    let second = try worker(queue, ["--drain", "--max-attempts", "1"], script: "true").run()
    #expect(second.status == 1, "\(second.error)")
    let failed = try Program.workq("failed", queue).run()
    #expect(failed.output.contains("exit status 7"), "\(failed.output)")
    #expect(failed.output.contains("no disk"), "\(failed.output)")
  }

  /// `DeliveryLimitTests` tests such a task in a quorum queue.
  @Test(.everyVersion) func `a task that kills its worker each time is parked, and the others run`() throws {
    try Peer.declare(queue, #"{"x-queue-type": "classic"}"#)
    try publish(["deadly", "a"], to: queue)
    var done = ""
    try waitUntil("the task is parked") {
      let result = try worker(
        queue, ["--drain"], script: "read -r t; [ $t = deadly ] && kill -9 $PPID && exit; echo $t"
      ).run()
      done += result.output
      return result.status == 1
    }
    #expect(done == "a\n")
    let failed = try Program.workq("failed", queue).run()
    #expect(failed.output.contains("its workers died"), "\(failed.output)")
  }

  /// The crash comes before the worker has published a copy of the first task, which is therefore redelivered, too.
  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `a task that kills its worker at once is parked although a prefetched task is ahead of it`(
    type: String
  )
    throws
  {
    try Peer.declare(queue, #"{"x-queue-type": "\#(type)"}"#)
    try publish(["failing", "deadly"], to: queue)
    let script = "read -r t; [ $t = deadly ] && kill -9 $PPID; exit 1"
    var crashCount = 0
    while crashCount < 40,
      try worker(queue, ["--drain", "--prefetch", "2"], script: script).run().status == 137
    {
      crashCount += 1
    }
    #expect(crashCount < 40)
    let parked = try drain("\(queue).failed", usesGet: false)
    #expect(parked.map(\.text).contains("deadly"))
  }

  /// A classic queue has no delivery count, so each worker records the starts of tasks that a dead worker held.
  @Test func `a task that kills its workers is parked while several of them work on a classic queue`() throws
  {
    try publish(["deadly"] + (1...12).map(String.init), to: queue)
    let done = try TemporaryFile("")
    let script = #"""
      while ! [ -e "$2.end" ]; do
        "$0" work -q "$1" --quiet --idle-timeout 2s -- \
          sh -c 'read -r t; [ $t != deadly ] || kill -9 $PPID; echo $t >>"$0"' "$2"
      done
      """#
    let supervisors = try (0..<2).map { _ in try shell(script, queue, done.path).start() }
    try waitUntil("the task is parked", within: 60) {
      try exists("\(queue).failed") && waiting(in: "\(queue).failed") == 1
    }
    try "".write(toFile: "\(done.path).end", atomically: false, encoding: .utf8)
    defer { try? FileManager.default.removeItem(atPath: "\(done.path).end") }
    for supervisor in supervisors { _ = try supervisor.end() }
    let lines = try String(contentsOfFile: done.path, encoding: .utf8).split(separator: "\n").map(String.init)
    #expect(Set(lines).subtracting(["deadly"]) == Set((1...12).map(String.init)))
    try expect(Program.workq("peek", "\(queue).failed", "--raw").run().output, equals: "deadly")
  }

  /// Without a home directory, as in a container, no crash marker can be written, so any redelivered task may be
  /// poison.
  @Test func `tasks that somebody has looked at run as one batch without a home directory`() throws {
    try publish((1...40).map(String.init), to: queue)
    try expect(Program.workq("peek", "-c", "40", queue).run().status, equals: 0)
    let work = worker(queue, ["--batch", "40", "--drain", "--quiet"], script: "wc -l").withoutCrashMarker()
    let runs = try work.run().outputLines.compactMap { Int($0) }
    #expect(runs.reduce(0, +) == 40)
    #expect(runs.count <= 2, "\(runs)")
  }

  @Test(arguments: [true, false])
  func `a redelivered task keeps its place only if the worker has a crash marker`(hasMarker: Bool) throws {
    try classicQueue(queue)
    try publish(["1", "2", "3"], to: queue)
    try Peer.borrow(1, from: queue, for: 0)
    try expectWaiting(in: queue, equals: 3)
    let work = worker(queue, ["--count", "3"], script: "cat")
    let result = try (hasMarker ? work : work.withoutCrashMarker()).succeed()
    #expect(result.output == (hasMarker ? "123" : "231"))
  }

  @Test func `without STATE_DIRECTORY, crash markers are in the home directory, except in a container`()
    throws
  {
    try classicQueue(queue)
    try publish(["1"], to: queue)
    try Peer.borrow(1, from: queue, for: 0)
    let home = try ScratchDirectory()
    var work = worker(queue, ["--count", "1"], script: "stat -f -c %T /").withoutCrashMarker()
    work.environment["HOME"] = home.path
    let isInContainer = try work.succeed().output == "overlayfs\n"
    #expect(
      FileManager.default.fileExists(atPath: "\(home.path)/.local/state/workq/workers") != isInContainer)
  }

  @Test func `a worker that can retry nothing waits for its running task without a busy loop`() throws {
    let user = "reader-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret", configure: "^\(queue)$", write: "^$")
    defer { try? Broker.shared.deleteUser(user) }
    try publish(["long", "7", "1"], to: queue)
    let url = Broker.shared.url.replacing("guest:guest@", with: "\(user):secret@")
    let options = ["-v", "-j", "3", "--count", "3", "--on-exit", "7=requeue"]
    let script = "read t; [ $t = long ] && exec sleep 600; exit $t"
    let running = try worker(queue, options, script: script).at(Broker.shared.with(url: url)).start()
    try running.waitForError("requeueing the original")
    try expectIdle(running)
    running.signal(SIGTERM)
    try running.wait(for: .stopping)
    running.signal(SIGTERM)
    _ = try running.end()
  }

  // MARK: Processes that the worker cannot stop

  /// Returns a worker whose command runs as root, as with sudo, so that the worker's user may not signal it.
  private func asRoot(_ command: String, _ options: String) -> Program {
    shell(
      #"""
      dir=$(mktemp -d) && chmod 755 "$dir" && cp /usr/bin/setpriv "$dir/sudo" && chmod 4755 "$dir/sudo"
      sudo="$dir/sudo --reuid=0 --regid=0 --clear-groups"
      HOME=/nonexistent setpriv --reuid=64998 --regid=64998 --clear-groups "$0" work -q "$1" \#(options) \
        -- sh -c "$sudo \#(command); true" & trap "kill $!" TERM; wait $!; wait $!; code=$?
      rm -r "$dir"; exit $code
      """#, queue)
  }

  @Test(.enabled(if: geteuid() == 0, "only root can start a process of another user"))
  func `a task has not ended while a process of another user runs`() throws {
    try publish(["task"], to: queue)
    let result = try asRoot("sleep 2", "--count 1 --timeout 200ms --kill-after 100ms --max-attempts 1").run()
    #expect(result.error.contains("it belongs to another user"), "\(result.error)")
    let time = result.error.firstMatch(of: /stopped after (\d+)/).flatMap { Int($0.1) }
    #expect(time ?? 0 >= 2, "\(result.error)")
  }

  @Test(.enabled(if: geteuid() == 0, "only root can start a process of another user"))
  func `a resident process of another user ends with its stdin after --timeout`() throws {
    try publish(["a", "b"], to: queue)
    let options = "--resident=lines --count 2 --timeout 300ms --kill-after 100ms --max-attempts 1"
    let result = try asRoot("cat >/dev/null", options).run()
    #expect(result.error.containsWhole("0 done, 2 parked"), "\(result.error)")
  }

  @Test func `a process that outlives its task and the worker can write to stderr`() throws {
    try publish(["task"], to: queue)
    let script = #"""
      "$0" work -q "$1" --drain -- sh -c '
        setsid sh -c "while kill -0 $PPID 2>/dev/null; do sleep 0.1; done; echo late >&2; sleep 0.2; echo alive >&2" &
        until [ "$(ps -o sid= -p $! | tr -d " ")" = $! ]; do :; done' 2>&1 | cat
      """#
    let lines = try shell(script, queue).run().outputLines
    #expect(lines.count == 3, "\(lines)")
    #expect(lines[0].hasPrefix("workq: stopped"))
    #expect(lines.suffix(2) == ["late", "alive"])
  }

  // MARK: One task or queue, and the others

  @Test func `a task that makes the arguments too long for the machine is parked alone`() throws {
    try publish(["a", String(repeating: "x", count: 127_000), "b"], to: queue)
    let script = """
      ulimit -s 512; export V=$(head -c 10000 /dev/zero | tr '\\0' e)
      exec "$0" work -q "$1" --drain --argument -- sh -c 'echo "$0"'
      """
    let result = try shell(script, queue).run()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.output == "a\nb\n")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test func `a retry queue that cannot be created holds up no parked task`() throws {
    let host = "full-\(queue)"
    try Broker.shared.addVirtualHost(host)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    _ = try Program.workq("declare", "--vhost", host, "q", "q.failed").succeed()
    try Broker.shared.limit(virtualHost: host, "max-queues", to: 2)
    let tasks = Array("1\n65\n".utf8)
    try expect(Program.workq("publish", "--vhost", host, "-q", "q", "-l").run(input: tasks).status, equals: 0)
    let work = ["work", "--vhost", host, "-q", "q", "--", "sh", "-c", "read s; exit $s"]
    let running = try Program.workq(work).start()
    try running.waitForError("parked in 'q.failed'")
    try expect(Program.workq("peek", "--vhost", host, "q.failed", "--raw").run().output, equals: "65")
    running.signal(SIGTERM)
    _ = try running.end()
  }
}
