import AMQP
import SystemSupport
import TestSupport
import Testing
import WorkQueue

@testable import workq

/// Properties of the option tables that the parser, the help, the man pages and the completions rely on.
@Suite(.units) struct OptionTableTests {
  /// Returns the options of a subcommand.
  private static func options(_ name: String) throws -> [Option] {
    try #require(Subcommand.named(name)).options
  }

  @Test(arguments: Subcommand.names)
  func `a subcommand's option names are unique and ASCII`(subcommand: String) throws {
    let names = try Self.options(subcommand).flatMap(\.names)
    #expect(names.count == Set(names).count)
    #expect(names.allSatisfy { $0.utf8.allSatisfy { (0x2d...0x7a).contains($0) } })
  }

  /// Returns the settings after one option is applied, or nil if the option refuses the value.
  private static func settings(_ option: Option, _ value: String?) -> Settings? {
    var settings = Settings()
    do throws(UsageError) {
      try option.apply(&settings, value)
      return settings
    } catch {
      return nil
    }
  }

  @Test(arguments: Subcommand.names)
  func `an option's printed default equals the setting without the option`(subcommand: String) throws {
    for option in try Self.options(subcommand) where !option.defaultValue.isEmpty {
      switch option.longName {
      // These defaults are derived from other values, or apply to the option without a value.
      case "url", "queue", "spool", "dead-letter": break
      case "watch":
        let bare = Self.settings(option, nil)
        let given = Self.settings(option, option.defaultValue)
        #expect(bare == given)
      // This setting is nil without the option, because giving `--dot` can cause a warning.
      case "dot": #expect(Self.settings(option, option.defaultValue)?.work.durationPerDot == .seconds(1))
      // A drain looks for the retry queues of a delay that was given.
      case "retry-delay" where subcommand == "work":
        #expect(
          Self.settings(option, option.defaultValue)?.work.worker.retryPolicy
            == Settings().work.worker.retryPolicy)
      default: #expect(Self.settings(option, option.defaultValue) == Settings(), "\(option.longName)")
      }
    }
    try expect(ConnectionSettings().queueName(), equals: "task_queue")
  }

  @Test(arguments: Subcommand.names)
  func `an option accepts every value that completion offers, and lists them when it refuses another`(
    subcommand: String
  ) throws {
    for option in try Self.options(subcommand) {
      guard case .values(let values) = option.shellCompletion else { continue }
      for value in values {
        let isAccepted = Self.settings(option, value) != nil
        #expect(isAccepted, "--\(option.longName) \(value)")
        #expect("\(option.summary) \(option.details)".contains(value), "--\(option.longName) \(value)")
      }
      let failure = #expect(throws: Failure.self) {
        try Invocation.parse([subcommand, "--\(option.longName)=odd"])
      }
      let list = "\(values.dropLast().joined(separator: ", ")) or \(values.last ?? "")"
      #expect(failure?.message == "--\(option.longName): invalid value 'odd' (use \(list))")
    }
  }

  /// Returns all file paths in the settings.
  private static func paths(in settings: Any) -> [FilePath] {
    if let path = settings as? FilePath { return [path] }
    return Mirror(reflecting: settings).children.flatMap { paths(in: $0.value) }
  }

  @Test(arguments: Subcommand.names)
  func `an option that takes a path keeps bytes that are not UTF-8`(subcommand: String) throws {
    let bytes = Array("caf".utf8) + [0xe9]
    for option in try Self.options(subcommand) {
      switch option.shellCompletion {
      case .file, .directory:
        let settings = try #require(Self.settings(option, String(octets: bytes)))
        #expect(Self.paths(in: settings) == [FilePath(bytes: bytes)], "--\(option.longName)")
      case .none, .values, .keyword, .runningTaskIDs, .workQueues, .allQueues: break
      }
    }
  }

  @Test(arguments: Subcommand.names)
  func `option summaries are one line without a full stop; details are sentences`(subcommand: String) throws {
    for option in try Self.options(subcommand) {
      #expect(option.summary.first?.isUppercase == true, "\(option.longName)")
      #expect(!option.summary.hasSuffix("."), "\(option.longName)")
      #expect(!option.summary.contains("\n"), "\(option.longName)")
      for paragraph in option.details.split(separator: "\n") {
        #expect(paragraph.hasSuffix("."), "\(option.longName): \(paragraph)")
        #expect(paragraph.count { $0 == "`" }.isMultiple(of: 2), "\(option.longName): \(paragraph)")
      }
    }
  }

  // MARK: Syntax

  @Test func `uses the last value of an option, and all values of a repeatable option`() throws {
    let settings = try CommandLines.settings(
      [
        "work", "-j2", "-j", "4", "--timeout=1s", "--timeout", "2s", "-u", "amqp://a", "-uamqp://b", "--",
        "cat",
      ])
    #expect(settings.work.worker.concurrency == 4)
    #expect(settings.work.command.timeout == .seconds(2))
    #expect(settings.connection.urls == ["amqp://a", "amqp://b"])
  }

  @Test func `treats all arguments after -- as operands`() throws {
    try expect(
      CommandLines.settings(["publish", "a", "--", "-l", "--"]).operands, equals: ["a", "-l", "--"])
    try expect(CommandLines.settings(["work", "--", "a", "--", "-b"]).operands, equals: ["a", "--", "-b"])
    try expect(CommandLines.settings(["publish", "-", "x"]).operands, equals: ["-", "x"])
  }

  @Test func `accepts = between a short option and its value, except for a delimiter`() throws {
    let settings = try CommandLines.settings(["publish", "-D=", "-C==x", "-e=e", "-vr=k"])
    #expect(settings.publish.input.delimiter == [UInt8(ascii: "=")])
    #expect(settings.publish.properties.contentType == "=x")
    #expect(settings.publish.exchange == "e")
    #expect(settings.publish.routingKey == "k")
    try expect(CommandLines.settings(["publish", "-q=", "x"]).connection.queue, equals: "")
  }

  @Test func `accepts an optional value after =, and separately only for --watch and --dead-letter`() throws {
    let bare = try CommandLines.settings(["publish", "--spool", "x"])
    #expect(bare.publish.spool == SpoolSettings(isEnabled: true))
    #expect(bare.operands == ["x"])
    let named = try CommandLines.settings(["publish", "--spool=/a=b", "--", "--spool=x"])
    #expect(named.publish.spool == SpoolSettings(isEnabled: true, directory: "/a=b"))
    #expect(named.operands == ["--spool=x"])
    struct Case<Value> {
      let arguments: [String]
      let value: Value
      let queues: [String]
    }
    let watchCases: [Case<Duration>] = [
      Case(arguments: ["--watch"], value: .seconds(2), queues: []),
      Case(arguments: ["--watch", "5s", "q"], value: .seconds(5), queues: ["q"]),
      Case(arguments: ["--watch", "q"], value: .seconds(2), queues: ["q"]),
      Case(arguments: ["--watch=1m", "7"], value: .seconds(60), queues: ["7"]),
    ]
    for expected in watchCases {
      let settings = try CommandLines.settings(["status"] + expected.arguments)
      #expect(settings.watchInterval == expected.value, "\(expected.arguments)")
      #expect(settings.operands == expected.queues, "\(expected.arguments)")
    }
    let deadLetterCases: [Case<String?>] = [
      Case(arguments: ["--dead-letter"], value: nil, queues: []),
      Case(arguments: ["--dead-letter", "d", "q"], value: "d", queues: ["q"]),
      Case(arguments: ["--dead-letter", "--durable", "q"], value: nil, queues: ["q"]),
      Case(arguments: ["--dead-letter=-d"], value: "-d", queues: []),
    ]
    for expected in deadLetterCases {
      let settings = try CommandLines.settings(["declare"] + expected.arguments)
      let target = QueueSettings.DeadLetterTarget(name: expected.value)
      #expect(settings.declare.queue.deadLetter == target, "\(expected.arguments)")
      #expect(settings.operands == expected.queues, "\(expected.arguments)")
    }
  }

  @Test(arguments: [
    (["-j4", "work"], "unknown option '-j' (see 'workq --help')"),
    (["--priority", "5", "work"], "unknown option '--priority' (see 'workq --help')"),
    (["publish", "-q"], "-q needs a value: -q <name> (see 'workq publish --help')"),
    (["publish", "--lines=3"], "--lines takes no value (see 'workq publish --help')"),
    (
      ["publish", "--prio", "3"],
      "unknown option '--prio'; did you mean '--priority'? (see 'workq publish --help')"
    ),
    (["work", "--format", "x"], "unknown option '--format' (see 'workq work --help')"),
    (["work", "-j4x"], "--jobs: invalid number '4x' (use 1 to 10000)"),
    (["work", "--timeout", "5x"], "--timeout: invalid duration '5x' (use 500ms, 30s, 5m, 2h or 1d)"),
    (["work", "--prefetch=-1"], "--prefetch: invalid number '-1' (use 0 to 65535)"),
    (
      ["work", "--on-exit", "256=ack"],
      "--on-exit: invalid value '256=ack' (use STATUS=ack, retry, requeue, park or drop, with a STATUS from 0 to 255)"
    ),
    (
      ["publish", "-v", "--quiet", "x"],
      "--verbose and --quiet cannot be used together (see 'workq publish --help')"
    ),
    (["--json"], "no subcommand was given (see 'workq --help')"),
    (["work", "--"], "there is no command after '--' (see 'workq work --help')"),
    (["pause", "q", "--"], "there is no command after '--' (see 'workq pause --help')"),
  ])
  func `a usage error is one line with the problem and a remedy`(arguments: [String], message: String) {
    let failure = #expect(throws: Failure.self) { try Invocation.parse(arguments) }
    #expect(failure?.message == message)
    #expect(failure?.status == .usage)
  }

  @Test(
    arguments: [
      (["--fake", "--", "cat"], "--fake cannot be used with a command"),
      (["--fake", "--shell"], "--fake cannot be used with --shell"),
      (["-I", "--shell"], "--replace and --shell cannot be used together"),
      (["-I"], "--replace needs a command, after '--'"),
      (["-I", "--", "sh", "-c", "echo {}"], "let sh -c run the task as code"),
      (["-I", "--", "/bin/bash", "-ec", "{}"], "let bash -c run the task as code"),
      (["-I", "--", "env", "A=b", "dash", "-e", "-c", "{}"], "let dash -c run the task as code"),
      (["-I", "--", "fish", "--command", "{}"], "let fish --command run the task as code"),
      (["-I", "--", "fish", "--command={.}"], "let fish --command run the task as code"),
      (["-I", "--", "bash", "-euo", "pipefail", "-c", "x {/}", "bash", "{}"], "let bash -c run the task"),
      (["-I", "--", "sh", "-c", "convert \"$1\" out/", "sh", "{}"], nil),
      (["-I", "--", "nice", "bash", "-o", "pipefail", "-c", "cat <\"$1\" | wc", "{/}", "{}"], nil),
      (["-I", "--", "flock", "lock", "-c", "echo {}"], "let flock -c run the task as code"),
      (["-I", "--", "python3.11", "-c", "print({})"], "let python3.11 -c run the task as code"),
      (["-I", "--", "perl", "-pe", "s/x/{}/"], "let perl -e run the task as code"),
      (["-I", "--", "python3", "-c", "import sys", "{}"], nil),
      (["-I", "--", "perl", "x.pl", "-e", "{}"], nil),
      (["-I", "--", "flock", "lock", "convert", "{}"], nil), (["-I", "--", "grep", "-ce", "{}", "f"], nil),
      (["-I", "--", "sh", "script", "{}"], nil), (["-I", "--", "sh", "-e", "script", "-c", "{}"], nil),
      (["--replace", "--argument", "--", "convert", "-c", "{}"], nil), (["--fake"], nil),
      (["--dot", "2s"], nil), (["--retry-by", "broker", "--fake"], nil),
      (["--retry-by", "broker", "--max-attempts", "15", "--", "cat"], nil),
      (
        ["--retry-by", "broker", "--max-attempts", "16", "--", "cat"], "limited by the queue's delivery limit"
      ),
      (["--retry-by", "broker", "--max-attempts", "0", "--", "cat"], "use --max-attempts 1 to 15"),
      (["--retry-by", "copy", "--max-attempts", "0", "--", "cat"], nil),
      (["--retry-by", "broker", "--on-failure", "requeue", "--", "cat"], "cannot be used with 'requeue'"),
      (["--retry-by", "broker", "--on-exit", "3=requeue", "--", "cat"], "cannot be used with 'requeue'"),
      (["--retry-by", "broker", "--no-ack", "--", "cat"], "cannot be used with --no-ack"),
      (["--also", "b", "--no-ack", "--count", "1", "--", "cat"], nil),
      (["--also", "b", "--prefetch", "0", "--", "cat"], "--also cannot be used with --prefetch 0"),
      (["--retry-by", "broker", "--retry-delay", "1s", "--", "cat"], "use workq declare --retry-delay"),
      (["--retry-by", "broker", "--drain", "--wait-for-retries", "--", "cat"], "--wait-for-retries"),
      (["--retry-by", "broker", "--drain", "--fail-on-retry", "--", "cat"], "--fail-on-retry"),
    ] as [([String], String?)])
  func `work refuses contradictory options and accepts compatible ones`(options: [String], reason: String?) {
    do {
      _ = try CommandLines.settings(["work"] + options)
      #expect(reason == nil)
    } catch {
      #expect(error.status == .usage)
      #expect(error.message.contains(reason ?? "nothing"), "\(error.message)")
    }
  }

  @Test func `finds a command in PATH or by its path, and reports why it cannot run`() {
    for program in ["sh", "/bin/sh"] {
      #expect(throws: Never.self) { try Work.checkExecutable(program, console: OutputSettings().console) }
    }
    let missing: [(String, String)] = [
      (
        "no-such-command",
        "cannot run 'no-such-command': No such file or directory (it is not in PATH: give its full path, or set PATH)"
      ),
      (
        "/etc/passwd",
        "cannot run '/etc/passwd': Permission denied (is it a program? a script needs: chmod +x)"
      ),
      (
        "convert a | b",
        "cannot run 'convert a | b': No such file or directory (a command line needs a shell: sh -c 'LINE'; "
          + "if each task is a command line, use --shell)"
      ),
    ]
    for (program, message) in missing {
      let failure = #expect(throws: Failure.self) {
        try Work.checkExecutable(program, console: OutputSettings().console)
      }
      #expect(failure?.status == .configuration)
      #expect(failure?.message == message)
    }
  }

  @Test func `uses the last --queue, and queue arguments before it`() throws {
    let connection = try CommandLines.settings(["-q", "a", "status", "-q", "b"]).connection
    try expect(connection.queueNames([]), equals: ["b"])
    try expect(connection.queueNames(["c", "d"]), equals: ["c", "d"])
  }

  @Test(
    arguments: [
      ("work --dot 1s -- cat", "--dot has no effect with a command"),
      ("work --shell --dot 1s", "--dot has no effect with --shell"), ("work --dot 1s", nil),
      ("publish --ttl 1h --delay 1m x", "--ttl has no effect with --delay"),
      ("publish --ttl 1h --delay 0 x", nil),
      ("publish --no-confirm --spool x", "--no-confirm has no effect with --spool"),
      ("publish --no-confirm -l --failed-to f", "--no-confirm has no effect with --failed-to"),
      ("publish --unless-waiting 0 x", "--unless-waiting 0 would never publish anything; using 1"),
      ("publish --flush-spool", nil),
      ("publish --flush-spool -q a --ttl 1h", "no effect with --flush-spool: properties, --queue"),
    ] as [(String, String?)])
  func `accepts an option that has no effect beside the others, and reports it`(
    line: String, report: String?
  ) throws {
    let arguments = line.split(separator: " ").map(String.init)
    let settings = try CommandLines.settings(arguments)
    #expect(settings.warnings == (report.map { [$0] } ?? []))
  }

  @Test(
    arguments: [
      (["-h"], nil, true), (["--help"], nil, false), ([], nil, true), (["help"], nil, false),
      (["help", "work"], "work", false), (["work", "-h"], "work", true), (["work", "--help"], "work", false),
      (["-v", "work", "-vh", "--bogus"], "work", true),
    ] as [([String], String?, Bool)])
  func `recognizes each way to request help`(arguments: [String], name: String?, isShort: Bool) throws {
    guard case .print(let text) = try Invocation.parse(arguments) else {
      Issue.record("\(arguments)")
      return
    }
    #expect(text == Help.text(for: name.flatMap(Subcommand.named), isShort: isShort))
  }
}
