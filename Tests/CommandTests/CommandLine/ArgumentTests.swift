import AMQP
import SystemSupport
import TestSupport
import Testing
import WorkQueue

@testable import workq

@Suite(.units) struct ArgumentTests {
  @Test(
    arguments: [
      ("500ms", 500), ("30s", 30_000), ("5m", 300_000), ("2h", 7_200_000), ("1d", 86_400_000), ("7", 7000),
      ("0", 0), ("1.5s", 1500), ("0.25", 250), ("0.5ms", 0.5), ("1h30m", 5_400_000),
      ("1d1m1.5s2ms", 86_461_502),
    ] as [(String, Double)])
  func `parses a duration with a unit, or a bare number as seconds`(text: String, milliseconds: Double) {
    #expect(Duration(argument: text) == .milliseconds(milliseconds))
  }

  @Test(arguments: [
    "", "s", "ms", "-1", "-1s", "+1", "1 s", " 1", "1x", "1sm", "1e3", "0x10", "nan", "inf", "1.2.3", ".",
    "99999999999999999999d", "١", "1h30", "30m1h", "3d4d", "1h 30m", "1hm",
  ])
  func `refuses a malformed or too large duration`(text: String) {
    #expect(Duration(argument: text) == nil)
  }

  @Test(arguments: [
    ("publsh", "publish"), ("PUBLISH", "publish"), ("wrk", "work"), ("wokr", "work"), ("works", "work"),
    ("stat", "status"), ("pub", "publish"), ("hlep", "help"), ("delcare", "declare"), ("p", nil),
    ("pu", nil), ("xyzzy", nil), ("", nil), ("\u{1b}[2J", nil),
  ])
  func `refuses an unknown subcommand, suggesting a similar one if any`(name: String, meant: String?) throws {
    let hint = meant.map { "; did you mean '\($0)'?" } ?? ""
    for arguments in [[name, "x"], ["help", name]] {
      let failure = #expect(throws: Failure.self) { try Invocation.parse(arguments) }
      #expect(failure?.status == .usage)
      #expect(
        failure?.message == "there is no subcommand '\(Quoted.escaped(name))'\(hint) (see 'workq --help')")
    }
  }

  @Test(arguments: [
    ("send", "publish"), ("enqueue", "publish"), ("consume", "work"), ("worker", "work"), ("ls", "status"),
    ("list", "status"), ("ping", "status"), ("delete", "purge --delete"), ("version", "--version"),
  ])
  func `suggests workq's name when given another program's subcommand`(theirs: String, ours: String) {
    for arguments in [[theirs], ["help", theirs]] {
      let failure = #expect(throws: Failure.self) { try Invocation.parse(arguments) }
      #expect(failure?.message == "there is no subcommand '\(theirs)' (use 'workq \(ours)')")
    }
  }

  @Test(arguments: [
    ("--retries", "--max-attempts"), ("-P", "--jobs"), ("--once", "--count 1"), ("--halt", "--max-failures"),
  ])
  func `an option of other programs is answered with workq's own`(theirs: String, ours: String) {
    let failure = #expect(throws: Failure.self) { try Invocation.parse(["work", theirs, "--", "true"]) }
    #expect(failure?.message == "unknown option '\(theirs)' (use \(ours))")
    let elsewhere = #expect(throws: Failure.self) { try Invocation.parse(["declare", theirs]) }
    #expect(elsewhere?.message.contains("(use ") == false)
  }

  @Test(arguments: [
    ("--joblog=log", "'workq work --json >>FILE'"), ("-P4", "--jobs"), ("--retries=3", "--max-attempts"),
  ])
  func `an option of GNU parallel is answered with its counterpart, also with a value`(
    theirs: String, ours: String
  ) {
    let failure = #expect(throws: Failure.self) { try Invocation.parse(["work", theirs, "--", "true"]) }
    #expect(failure?.message.hasSuffix("(use \(ours))") == true)
  }

  @Test(arguments: [
    (["--failed", "--parked", "--dead"], "use 'workq purge QUEUE.failed')"),
    (["--delayed", "--delays", "--retry", "--retries", "--scheduled"], "'workq purge QUEUE --all --id ID')"),
  ])
  func `purge answers the name of a state with the command that spares the waiting tasks`(
    options: [String], advice: String
  ) throws {
    for option in options {
      let failure = try #require(throws: Failure.self) { try Invocation.parse(["purge", "mail", option]) }
      #expect(failure.status == .usage)
      #expect(failure.message.hasSuffix(advice))
      #expect(!failure.message.contains("did you mean"))
      let elsewhere = try #require(throws: Failure.self) { try Invocation.parse(["peek", "mail", option]) }
      #expect(!elsewhere.message.contains("purge"))
    }
  }

  @Test(
    arguments: ["--delay 1h", "--failed-queue mail.failed", "--retry-delay 10s", "--retry-max-delay 1h"],
    ["", "mail", "mail --delete", "mail --dry-run", "mail --grep bob"])
  func `purge takes the names of other queues only with --all, and does not advise --all`(
    option: String, others: String
  ) throws {
    let optionWords = option.split(separator: " ").map(String.init)
    let otherWords = others.split(separator: " ").map(String.init)
    for words in [optionWords + otherWords, otherWords + optionWords] {
      let failure = try #require(throws: Failure.self) { try Invocation.parse(["purge"] + words) }
      #expect(failure.status == .usage)
      #expect(failure.message.hasPrefix("\(optionWords[0]) only names other queues"))
      #expect(failure.message.contains("by its own name, which 'workq status QUEUE --delay all | cat' shows"))
      #expect(!failure.message.contains("--all"))
      _ = try Invocation.parse(["purge"] + words + ["--all"])
    }
  }

  @Test(arguments: [
    ("--fail", "--failed-queue"), ("--failed-queu", "--failed-queue"), ("--delayd", "--delay"),
  ])
  func `purge says that a suggested name of another queue is no filter`(typed: String, meant: String) {
    let failure = #expect(throws: Failure.self) { try Invocation.parse(["purge", "mail", typed]) }
    let hint = "did you mean '\(meant)'? (that option does not choose the tasks to remove)"
    #expect(failure?.message == "unknown option '\(typed)'; \(hint)")
  }

  @Test func `arguments that are not UTF-8 keep their bytes when converted to text and back`() {
    var random = SeededRandom(seed: 2)
    for _ in Fuzz.cases(300) {
      let bytes = (0..<Int.random(in: 0...12, using: &random)).map { _ in
        UInt8.random(in: 1...255, using: &random)
      }
      #expect(String(octets: bytes).octets == bytes)
    }
    let private10FF = Array("\u{10ff41}\u{10ffff}".utf8)
    #expect(String(octets: private10FF).octets == private10FF)
    #expect(String(octets: Array("plain Käse".utf8)) == "plain Käse")
    #expect(String(octets: [0xff]).containsEscapedOctets)
  }

  @Test(arguments: ["publish", "work", "status", "peek", "move a b", "declare", "purge"])
  func `every subcommand without options keeps the default settings`(commandLine: String) throws {
    let arguments = commandLine.split(separator: " ").map(String.init)
    var expected = Settings()
    expected.operands = Array(arguments.dropFirst())
    try expect(CommandLines.settings(arguments), equals: expected)
  }

  @Test(arguments: [
    ["publish", "--confirm-timeout", "soon"],
    ["work", "--prefetch", "-1"], ["work", "--prefetch", "65536"], ["work", "now"],
    ["declare", "--check", "--transient"], ["declare", "--durable", "--transient"],
    ["purge", "--quiet", "--verbose"], ["purge", "--if-empty"], ["purge", "--if-unused"],
    ["declare", "--check", "--bind", "e:k"], ["declare", "--check", "--max-length", "3"],
    ["declare", "--type", "quorum", "--transient"], ["declare", "--type", "stream", "--auto-delete"],
    ["declare", "--type", "odd"], ["declare", "--max-priority", "0"], ["declare", "--max-priority", "256"],
    ["declare", "--bind", "e"], ["declare", "--bind", ":k"], ["declare", "--max-bytes", "1x"],
    ["declare", "--arg", "x"], ["declare", "--arg", "x:=y"], ["declare", "--overflow", "x"],
    ["status", "--watch", "0"], ["status", "--watch", "1x"], ["status", "--watch", "--max-waiting", "1"],
    ["status", "--max-waiting", "-1"], ["move"], ["move", "a"], ["move", "a", "a"],
    ["move", "a", "b", "--count", "0"], ["move", "a", "b", "--match", "x"], ["peek", "--count", "0"],
    ["peek", "--raw", "--json"], ["peek", "a", "b"], ["publis"], ["publish", "--colour", "never"],
  ])
  func `the parser refuses an invalid command line with a one-line usage error`(arguments: [String]) {
    let failure = #expect(throws: Failure.self) { try CommandLines.settings(arguments) }
    #expect(failure?.status == .usage)
    #expect(failure?.message.contains("\n") == false)
  }

  @Test(arguments: [
    ("amqp://u:secret@h", "amqp://u:xxxxxx@h"), ("--url=AMQPS://u:a@b@h/v", "--url=AMQPS://u:xxx@h/v"),
    ("-uamqp://u:p@h", "-uamqp://u:x@h"), ("amqp://u:p@h,amqp://u:q@i", "amqp://u:xxxxxxxxxxxxxx@i"),
    ("amqp://h:5672/", "amqp://h:5672/"), ("amqp://u@h:1", "amqp://u@h:1"),
    ("mail me@h: a@b", "mail me@h: a@b"),
    ("https://u:p@h", "https://u:p@h"),
  ])
  func `the argument scrubber masks the passwords of AMQP URLs`(argument: String, masked: String) {
    var bytes = Array(argument.utf8)
    if let range = ArgumentScrubber.passwordRange(in: bytes) {
      for index in range { bytes[index] = UInt8(ascii: "x") }
    }
    #expect(String(decoding: bytes, as: UTF8.self) == masked)
  }

  @Test(arguments: [
    ("work --ack", "unless you add --no-ack"), ("work --manual-ack", "unless you add --no-ack"),
    ("publish --delivery-mode=2 x", "unless you add --transient"),
    ("publish --delivery_mode=2 x", "unless you add --transient"),
    ("publish --expiration 1000 x", "use --ttl, which is in seconds"),
    ("publish --routing-key=m x", "(to publish to a queue, write -q m)"),
    ("publish -q m -r m x", "(to publish to the queue, leave it out)"),
    ("publish --at 02:00 x", "let cron or at(1) publish"),
    ("publish --delay 02:00 x", "let cron or at(1) publish"),
    ("failed --grep x", "workq peek QUEUE.failed --grep"), ("failed --id x", "workq peek QUEUE.failed --id"),
    ("work high low -- cat", "work high --also low"),
  ])
  func `says what to write instead of a beginner's guess`(line: String, hint: String) {
    let failure = #expect(throws: Failure.self) {
      try Invocation.parse(line.split(separator: " ").map(String.init))
    }
    #expect(failure?.status == .usage)
    #expect(failure?.message.contains(hint) == true)
  }
}
