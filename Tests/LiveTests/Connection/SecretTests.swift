import Foundation
import TestSupport
import Testing

/// Where workq reads a password from, and that it leaks into no output, argument, environment or file.
@Suite(.live) struct SecretTests {
  private static let clerk = Result {
    try Broker.shared.addUser("keeper", password: "hunter2")
  }

  private let queue: String
  private let url: String

  init() throws {
    try Self.clerk.get()
    queue = try emptyQueue("secret")
    url = "amqp://keeper:hunter2@127.0.0.1:\(Broker.shared.port)"
  }

  private func contents(of path: String) -> String {
    (try? Data(contentsOf: URL(filePath: path))).map { String(decoding: $0, as: UTF8.self) } ?? ""
  }

  // MARK: Sources of the URL and password

  @Test func `publish reads the URL or password from a file, but not if other users have access`() throws {
    let urlFile = try TemporaryFile("\(url)\n# more\n")
    let password = try TemporaryFile("\u{feff}hunter2\r\n")
    let bare = url.replacing("keeper:hunter2@", with: "")
    let ways = [
      ["--url-file", urlFile.path], ["-u", bare, "--username", "keeper", "--password-file", password.path],
    ]
    for (file, arguments) in zip([urlFile, password], ways) {
      try #require(chmod(file.path, 0o400) == 0)
      let good = try Program.workq(["publish", "-q", queue, "x"] + arguments).run()
      #expect(good.status == 0, "\(good.error)")
      #expect(good.error == "", "\(good.error)")
      for mode in [0o604, 0o622] {
        try #require(chmod(file.path, mode_t(mode)) == 0)
        let bad = try Program.workq(["publish", "-q", queue, "x"] + arguments).run()
        #expect(bad.status == 66)
        let reason = "other users have access to the secret in '\(file.path)' (run: chmod 600 \(file.path))"
        #expect(bad.error == "workq: \(reason)\n")
      }
    }
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `the suggested chmod works for a file whose name begins with a dash`() throws {
    let directory = try TemporaryFile("")
    let script =
      #"rm "$1"; mkdir "$1" && cd "$1" && echo x >-url && chmod 644 ./-url && exec "$0" status --url-file=-url"#
    let result = try shell(script, directory.path).run()
    #expect(result.error.contains("(run: chmod 600 ./-url)"), "\(result.error)")
  }

  @Test(
    .enabled(if: geteuid() == 0, "only root may give a file away"),
    arguments: [(0, 0o640, true), (0, 0o620, false), (64_998, 0o600, true), (64_998, 0o640, false)]
      as [(uid_t, mode_t, Bool)])
  func `a group may read a secret file only if root owns it`(owner: uid_t, mode: mode_t, isGood: Bool)
    throws
  {
    let file = try TemporaryFile(url)
    try #require(chown(file.path, owner, 0) == 0)
    try #require(chmod(file.path, mode) == 0)
    let result = try Program.workq("publish", "-q", queue, "--url-file", file.path, "x").run()
    #expect(result.status == (isGood ? 0 : 66), "\(result.error)")
    #expect(result.error.contains("other users have access") == !isGood, "\(result.error)")
  }

  @Test(arguments: [
    "--url-file <(echo \"$3\")",
    // The password is read once for all nodes.
    "-u amqp://127.0.0.1:1,${3/keeper:hunter2@/} --username keeper --password-file <(echo hunter2)",
  ])
  func `publish reads the URL or password from a pipe`(source: String) throws {
    let script = "exec \"$1\" publish -q \"$2\" \(source) x"
    let result = try Program("/bin/bash", ["-c", script, "bash", TestEnvironment.binary, queue, url]).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error == "", "\(result.error)")
  }

  @Test(
    .enabled(if: geteuid() == 0, "only root can run it as another user"),
    arguments: [("0644", 0), ("0400", 66)])
  func `publish accepts a secret of root's that it can read and not protect`(mode: String, status: Int32)
    throws
  {
    let file = try TemporaryFile(url)
    try #require(chmod(file.path, mode_t(mode, radix: 8) ?? 0) == 0)
    let script =
      #"exec setpriv --reuid=64998 --regid=64998 --clear-groups "$0" publish -v -q "$1" --url-file "$2" x"#
    let result = try shell(script, queue, file.path).run()
    #expect(result.status == status, "\(result.error)")
    let note = "other users have access to the secret in '\(file.path)', and you cannot change that"
    #expect(result.error.contains(note) == (status == 0), "\(result.error)")
  }

  @Test(arguments: [
    ["work", "amqp://me:hunter2@mq", "--", "cat"], ["amqp://me:hunter2@mq", "status"],
    ["status", "--url-file", "amqp://me:hunter2@mq"], ["status", "--host", "me:hunter2@mq"],
    ["work", "--json", "amqps://me:hun@ter2@mq", "--", "cat"],
  ])
  func `a usage error has no password of a URL that stands in the wrong place`(arguments: [String]) throws {
    let result = try Program.workq(arguments).run()
    #expect(result.status != 0)
    #expect(!(result.error + result.output).contains("ter2"), "\(result.error)\(result.output)")
  }

  @Test(.enabled(if: SmallDisk.isPossible, "only root may mount a file system"))
  func `root accepts a secret on a read-only file system`() throws {
    let directory = try TemporaryFile("")
    let script = #"""
      rm "$3" && mkdir "$3" && exec unshare --mount sh -euc 'mount -t tmpfs secrets "$3"
        printf %s "$2" >"$3/url" && chmod 644 "$3/url" && mount -o remount,ro "$3"
        exec "$0" publish -q "$1" --url-file "$3/url" x' "$0" "$@"
      """#
    let result = try shell(script, queue, url, directory.path).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error == "")
  }

  // MARK: Changed files

  /// A user whose password the test changes, at the broker and in a file.
  private struct Rotation {
    let user = "rotated-\(UUID().uuidString.prefix(8))"
    let file: TemporaryFile
    /// The text of the file before and after the password.
    typealias Parts = (before: String, after: String)

    private let parts: Parts

    init(_ parts: Parts = ("", "")) throws {
      self.parts = parts
      file = try TemporaryFile("")
      try #require(chmod(file.path, 0o600) == 0)
      try set("first")
    }

    func set(_ password: String) throws {
      try Broker.shared.addUser(user, password: password)
      try write(password)
    }

    func write(_ password: String) throws {
      let text = "\(parts.before.replacing("USER", with: user))\(password)\(parts.after)\n"
      try text.write(toFile: file.path, atomically: false, encoding: .utf8)
    }

    func closeConnections() throws {
      try Broker.shared.evaluate(#"rabbit_networking:close_all_user_connections(<<"\#(user)">>, "a test")"#)
    }
  }

  @Test func `the worker reads the password file again when it reconnects`() throws {
    let rotation = try Rotation()
    let bare = url.replacing("keeper:hunter2@", with: "")
    let worker = try Program.workq(
      "work", "-q", queue, "-u", bare, "--username", rotation.user, "--password-file", rotation.file.path,
      "-v", "--count", "1", "--", "cat"
    ).start()
    try worker.waitForError("consuming")
    try rotation.set("second")
    try rotation.closeConnections()
    try worker.wait(for: .reconnected)
    try publish(["task"], to: queue)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "task")
  }

  @Test func `a retry that is forbidden succeeds with the next user of the URL file`() throws {
    let queue = freshQueue()
    let users = ["\(queue)-1", "\(queue)-2"]
    defer { for user in users { try? Broker.shared.deleteUser(user) } }
    try Broker.shared.addUser(users[0], password: "secret", configure: "^\(queue)$")
    try Broker.shared.addUser(users[1], password: "secret")
    func url(_ user: String) -> String { "amqp://\(user):secret@127.0.0.1:\(Broker.shared.port)\n" }
    let file = try TemporaryFile(url(users[0]))
    try #require(chmod(file.path, 0o600) == 0)
    try publish(["task"], to: queue)
    let options = ["--url-file", file.path, "--retry-delay", "100ms"]
    let worker = try worker(queue, options, script: "[ $WORKQ_ATTEMPT = 2 ] && cat").start()
    try worker.waitForError("refused for user '\(users[0])'")
    try url(users[1]).write(toFile: file.path, atomically: false, encoding: .utf8)
    try worker.waitForOutput("task")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `status --watch continues with a new password after the old one was refused`() throws {
    let rotation = try Rotation(("amqp://USER:", "@127.0.0.1:\(Broker.shared.port)"))
    let options = ["--json", "--watch=100ms", queue, "--url-file", rotation.file.path]
    let watch = try Program.workq(["status"] + options).start()
    try watch.waitForOutput("\"exists\"")
    try Broker.shared.addUser(rotation.user, password: "second")
    try rotation.closeConnections()
    try watch.waitForError("ACCESS_REFUSED")
    let count = watch.output.ranges(of: "\"exists\"").count
    try rotation.write("second")
    try watch.waitForOutput("\"exists\"", count: count + 1)
    watch.signal(SIGTERM)
    _ = try watch.end()
  }

  @Test(arguments: [
    ("\nhunter2\n", 66, "is empty"), ("hunter2", 64, "does not begin with amqp://"),
    ("amqp://u:hunter2\0@h", 66, "is not UTF-8 text"),
  ])
  func `publish refuses an invalid URL file without printing its text`(
    text: String, status: Int32, reason: String
  ) throws {
    let file = try TemporaryFile(text)
    try #require(chmod(file.path, 0o600) == 0)
    let result = try Program.workq("publish", "--url-file", file.path, "x").run()
    #expect(result.status == status, "\(result.error)")
    #expect(result.error.contains(reason), "\(result.error)")
    #expect(!result.error.contains("hunter2"))
  }

  // MARK: Arguments and environments

  private static let warning =
    "workq: other users can see the password in --url (to hide it, use WORKQ_URL or --url-file)\n"

  @Test func `publish warns once about a password in its arguments`() throws {
    let second = url.replacing("keeper", with: "guest")
    let twice = try Program.workq("publish", "-u", url, "--url=\(second)", "-q", queue, "x").run()
    #expect(twice.status == 0)
    #expect(twice.error == Self.warning)
    let quiet = try Program.workq("publish", "--quiet", "-u", url, "-q", queue, "x").run()
    #expect(quiet.status == 0)
    #expect(quiet.error == "")
    let harmless = try Program.workq("publish", "-u", Broker.shared.url, "-q", queue, "x").run()
    #expect(harmless.status == 0)
    #expect(harmless.error == "")
    var program = Program.workq("publish", "-q", queue, "x")
    program.environment["WORKQ_URL"] = url
    let silent = try program.run()
    #expect(silent.status == 0)
    #expect(silent.error == "")
  }

  @Test(arguments: [["-u"], ["--uri="], ["-u", "amqp://127.0.0.1:1", "--url"]])
  func `the worker overwrites the password in its arguments before the first task`(option: [String]) throws {
    let options =
      option.last?.hasSuffix("=") == true ? [(option.last ?? "") + url] : option + [url]
    let worker = try Program.workq(["work", "--fake", "-v", "-q", queue] + options).start()
    try worker.waitForOutput("Waiting for messages")
    let listing = contents(of: "/proc/\(worker.pid)/cmdline")
    #expect(!listing.contains("hunter2"), "\(listing)")
    #expect(listing.contains("keeper:xxxxxxx@127.0.0.1"), "\(listing)")
    #expect(listing.hasSuffix("\0"))
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test(arguments: [true, false])
  func `a command gets the URL and password only with --pass-url`(isWanted: Bool) throws {
    let variables = ["WORKQ_URL", "AMQP_URL", "RABBITMQ_URL", "CLOUDAMQP_URL"]
    try publish(variables, to: queue)
    let script = "tr '\\0' '\\n' </proc/self/environ; tr '\\0' '\\n' </proc/$PPID/cmdline"
    let options = ["--count", "1", "-v"] + (isWanted ? ["--pass-url"] : [])
    for variable in variables {
      var program = worker(queue, options, script: script)
      program.environment["AMQP_URL"] = nil
      program.environment[variable] = url
      // A variable that workq does not read its URL from belongs to the command.
      if variable == "WORKQ_URL" { program.environment["AMQP_URL"] = "amqp://mine" }
      let result = try program.run()
      #expect(result.status == 0, "\(result.error)")
      #expect(result.output.contains("WORKQ_QUEUE=\(queue)"), "\(result.error)")
      #expect(result.output.contains("\(variable)=\(url)") == isWanted)
      #expect((result.output + result.error).contains("hunter2") == isWanted)
      #expect(result.output.contains("AMQP_URL=amqp://mine") == (variable == "WORKQ_URL"))
    }
  }

  @Test(arguments: ["WORKQ_URL", "AMQP_URL", "RABBITMQ_URL", "CLOUDAMQP_URL"])
  func `a worker hides the password in its own environment, and still passes it on`(variable: String) throws {
    try publish(["a"], to: queue)
    let script = "echo $\(variable); tr '\\0' '\\n' </proc/$PPID/environ | grep keeper:"
    var program = worker(queue, ["--count", "1", "--pass-url"], script: script)
    program.environment["AMQP_URL"] = nil
    program.environment[variable] = url
    let lines = try program.unprivileged().succeed().outputLines
    #expect(lines == [url, "\(variable)=\(url.replacing("hunter2", with: "xxxxxxx"))"])
  }

  @Test func `a worker that has only inherited systemd's variables is visible to process tools`() throws {
    try publish(["a"], to: queue)
    var program = worker(queue, ["--count", "1"], script: "readlink -v /proc/$PPID/exe /proc/$PPID/fd/1")
    for name in ["SYSTEMD_EXEC_PID", "WATCHDOG_PID", "INVOCATION_ID"] {
      program.environment[name] = "\(getpid())"
    }
    try expect(program.unprivileged().succeed().outputLines.count, equals: 2)
  }

  @Test(.enabled(if: SmallDisk.isPossible, "only root may mount a file system"))
  func `a command reaches the stdout of process 1, even if systemd's variable names that process`() throws {
    try publish(["a"], to: queue)
    let script = """
      SYSTEMD_EXEC_PID=1 exec unshare --pid --kill-child --mount-proc setpriv --bounding-set -sys_ptrace \
      "$0" work -q "$1" --count 1 -- sh -c 'echo hello >/proc/1/fd/1'
      """
    try expect(shell(script, queue).succeed().output, equals: "hello\n")
  }

  @Test(arguments: ["SYSTEMD_EXEC_PID", "WATCHDOG_PID"])
  func `under systemd, a command cannot read its worker's environment, memory or directory`(variable: String)
    throws
  {
    try publish(["a"], to: queue)
    let script = """
      cd /proc/$PPID; for file in environ mem cwd/. stat; do true <$file && echo $file; done 2>/dev/null; true
      """
    let program = worker(queue, ["--count", "1"], script: script).withOwnPID(in: variable).unprivileged()
    try expect(program.succeed().output, equals: "stat\n")
  }

  @Test(arguments: ["--vhost", "--url", "--url-file"])
  func `with --pass-url, a follow-up task goes to the broker that an option has chosen`(option: String) throws
  {
    let host = try OwnVirtualHost()
    try publish(["a"], to: queue, at: host.broker)
    let urls = "\(host.broker.url),\(host.broker.url.replacing("127.0.0.1", with: "localhost"))"
    let file = try TemporaryFile(urls)
    let value = try #require(["--vhost": host.name, "--url": urls, "--url-file": file.path][option])
    let script = "echo $WORKQ_URL; '\(TestEnvironment.binary)' publish -q next b"
    var program = worker(queue, ["--drain", "--pass-url", option, value], script: script)
    program.environment["WORKQ_URL"] = Broker.shared.url
    try expect(program.succeed().outputLines, equals: [option == "--vhost" ? host.broker.url : urls])
    try expectWaiting(in: "next", at: host.broker, equals: 1)
  }

  // MARK: Files and messages

  @Test func `neither the spool nor a parked task contains the password`() throws {
    let scratch = try ScratchDirectory()
    let directory = "\(scratch.path)/spool"
    var away = Program.workq("publish", "-v", "--spool=\(directory)", "-q", queue, "task")
    away.environment["WORKQ_URL"] = "amqp://keeper:hunter2@127.0.0.1:1"
    let kept = try away.run()
    #expect(kept.status == 0, "\(kept.error)")
    #expect(!kept.error.contains("hunter2"), "\(kept.error)")
    let files = try FileManager.default.subpathsOfDirectory(atPath: directory)
    #expect(!files.isEmpty)
    for file in files {
      #expect(!file.contains("hunter2"), "\(file)")
      #expect(!contents(of: "\(directory)/\(file)").contains("hunter2"), "\(file)")
    }
    var sent = Program.workq("publish", "--flush-spool", "--spool=\(directory)")
    sent.environment["WORKQ_URL"] = url
    try expect(sent.run().status, equals: 0)
    var work = worker(queue, ["--drain", "--on-failure", "park"], script: "exit 7")
    work.environment["WORKQ_URL"] = url
    try expect(work.run().status, equals: 1)
    let parked = try drain("\(queue).failed")
    #expect(parked.count == 1)
    #expect(!"\(parked)".contains("hunter2"))
  }

  @Test func `error messages do not contain the password`() throws {
    let port = Broker.shared.port
    let places = [
      "hunter2@127.0.0.1:\(port)/nope", "hunter2@127.0.0.1:1", "hunter2@127.0.0.1:\(port)?wait=1",
      "hunter2@no-such-host.invalid", "hunter2@127.0.0.1:x", "hun%zzter2@h", "hunter2?x@h", "hunter2 @h",
      "hunter2#@h", "hunter2@127.0.0.1:1,amqp://v:hunter2@127.0.0.1:2",
    ]
    // All commands parse the URL in the same way, so only `publish` gets every URL. Each command reports a refusal by
    // the broker itself, so each gets the first URL.
    var runs = places.map { (command: ["publish", "x"], url: "amqp://wrong:\($0)") }
    for command in [["work"], ["status"], ["peek"], ["move", "a", "b"], ["declare"]] {
      runs.append((command, "amqp://wrong:\(places[0])"))
    }
    runs.append((["publish", "x"], "amqps://wrong:\(places[0])"))
    for (command, url) in runs {
      var program = Program.workq(command + ["--verbose", "--json"])
      program.environment["WORKQ_URL"] = url
      let result = try program.run()
      let said = result.error + result.output
      #expect(result.status != 0, "\(said)")
      #expect(!said.contains("ter2"), "\(said)")
    }
  }
}
