import Foundation
import TestSupport
import Testing

/// The input of publish: stdin, files and records.
@Suite(.live) struct PublishInputTests {
  @Test(arguments: [
    ("a\nb\r\n", ["a", "b\r"], "record 2 ends with CR LF"),
    ("a\rb", ["a\rb"], "the lines end with CR alone"),
  ])
  func `lines keep their CR, and a line on stderr says so`(input: String, bodies: [String], note: String)
    throws
  {
    let queue = freshQueue()
    let result = try Program.workq("publish", "-q", queue, "-l").run(input: Array(input.utf8))
    #expect(result.error.contains(note), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: bodies)
  }

  @Test func `publish sends each record as a task`() throws {
    let queue = try emptyQueue()
    let cases: [([String], String, [String])] = [
      (["-l"], "a\n\nb\nlast", ["a", "", "b", "last"]), (["--lines"], "\n\n", []),
      (["-l"], "a\r\n\r\nb\r\n\r\n\r\n", ["a", "", "b"]),
      (["-D", #"\n"#], "a\r\n\r\nb\n\n", ["a\r", "\r", "b", ""]),
      (["-0"], "a\0\0b\nc\0", ["a", "", "b\nc"]),
      (["--jsonl"], #"{"body":"a\nb"}"# + "\n" + #"{"body_base64":"YmM=","type":"t"}"#, ["a\nb", "bc"]),
      (["--jsonl"], "\n \r\n{\"body\":\"a\"}\r\n\r\n\t\n{\"body\":\"b\"}\r\n\r\n", ["a", "b"]),
      // A byte order mark before the first line, and where a second file was appended.
      (["-l"], "\u{feff}a\n\u{feff}b\nc\u{feff}\n\u{feff}", ["a", "b", "c\u{feff}"]),
      (["--jsonl"], "\u{feff}{\"body\":\"a\"}\n\u{feff}{\"body\":\"b\"}", ["a", "b"]),
      (["-0"], "\u{feff}a\0b", ["\u{feff}a", "b"]), ([], "\u{feff}a\n", ["\u{feff}a\n"]),
    ]
    for (options, input, bodies) in cases {
      let publish = try Program.workq(["publish", "-q", queue] + options).run(input: Array(input.utf8))
      #expect(publish.status == 0, "\(publish.error)")
      #expect(publish.output == "", "\(publish.error)")
      #expect(publish.error == "", "\(publish.error)")
      try expect(drain(queue).map(\.text), equals: bodies)
    }
  }

  /// Editors and PowerShell on Windows save text in this form.
  @Test(arguments: [(String.Encoding.utf16LittleEndian, "--lines"), (.utf16BigEndian, "--jsonl")])
  func `publish reads a list in UTF-16 that begins with its byte order mark`(
    encoding: String.Encoding, option: String
  ) throws {
    let queue = try emptyQueue()
    let bodies = ["a", "Käse 🧀", "", "last"]
    let lines = option == "--jsonl" ? bodies.map { #"{"body":"\#($0)"}"# } : bodies
    let text = "\u{feff}" + lines.map { $0 + "\r\n" }.joined()
    let input = Array(try #require(text.data(using: encoding)))
    let publish = try Program.workq("publish", "-q", queue, option).run(input: input)
    #expect(publish.status == 0, "\(publish.error)")
    #expect(publish.error == "")
    try expect(drain(queue).map(\.text), equals: bodies)
  }

  @Test(arguments: [(String.Encoding.utf16LittleEndian, "UTF-16", "--jsonl"), (.utf32, "UTF-32", "-l")])
  func `publish refuses a list in UTF-16 without a mark or in UTF-32, and sends none of it`(
    encoding: String.Encoding, name: String, option: String
  ) throws {
    let queue = freshQueue()
    let line = #"{"body":"a"}"# + "\n"
    let input = Array(try #require((line + line).data(using: encoding)))
    let publish = try Program.workq("publish", "-q", queue, option).run(input: input)
    #expect(publish.status == 65)
    #expect(publish.error.contains("\(name) text: convert it, for example with iconv"), "\(publish.error)")
    #expect(publish.error.split(separator: "\n").count == 1)
    try expect(exists(queue), equals: false)
  }

  @Test(arguments: [
    (
      "[\n{\"body\":\"a\"},\n{\"body\":\"b\"}\n]\n",
      "records 1-4 (an array; write one object per line: jq -c '.[]')"
    ),
    (
      "\n{\n  \"body\": \"a\"\n}\n",
      "records 2-4 (an object over several lines; write one object per line: jq -c .)"
    ),
  ])
  func `publish --jsonl sends nothing of JSON that spans lines`(input: String, reason: String) throws {
    let queue = freshQueue()
    let failed = try TemporaryFile("")
    let publish = try Program.workq("publish", "-q", queue, "--jsonl", "--failed-to", failed.path)
      .run(input: Array(input.utf8))
    #expect(publish.status == 65)
    #expect(publish.error.contains(reason), "\(publish.error)")
    try expect(
      String(contentsOfFile: failed.path, encoding: .utf8), equals: String(input.drop { $0 == "\n" }))
    try expect(exists(queue), equals: false)
  }

  @Test func `each file has its own line ends, and blank lines at its end`() throws {
    let queue = try emptyQueue()
    let files = try ["\n", "a\r\n\r\n", "b\n\nc\r\n"].map { try TemporaryFile($0) }
    let publish = try Program.workq(["publish", "-q", queue, "-l"] + files.flatMap { ["-f", $0.path] }).run()
    #expect(publish.status == 0)
    #expect(publish.error.contains("record 4 ends with CR LF"), "\(publish.error)")
    try expect(drain(queue).map(\.text), equals: ["a", "b", "", "c\r"])
  }

  @Test func `publish without words refuses a stdin that another program has read a part of`() throws {
    let queue = freshQueue()
    let list = try TemporaryFile("one\n\nthree\n")
    let loop = #"while read -r task; do "$0" publish -q "$1" $task; echo $?; done <"$2""#
    let result = try shell(loop, queue, list.path).run()
    #expect(result.outputLines == ["0", "64", "0"], "\(result.error)")
    #expect(
      result.error.contains("another program has read part of stdin (if the task is in a variable"),
      "\(result.error)")
    let rest = #"{ read -r first; "$0" publish -q "$1" -f -; } <"$2""#
    try expect(shell(rest, queue, list.path).run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["one", "three", "\nthree\n"])
  }

  @Test func `publish reads tasks and records from files, and from stdin for '-'`() throws {
    let one = try TemporaryFile("1\n2")
    let two = try TemporaryFile("3\n")
    let empty = try TemporaryFile("")
    let cases: [([String], [String])] = [
      (["-f", one.path], ["1\n2"]), (["--file", one.path, "--file", two.path], ["1\n2", "3\n"]),
      (["-f", two.path, "-f", empty.path, "-f", "-"], ["3\n", "", "in"]),
      (["-l", "-f", one.path, "-f", empty.path, "-f", two.path, "-f", "-"], ["1", "2", "3", "in"]),
    ]
    for (options, bodies) in cases {
      let queue = try emptyQueue()
      let publish = try Program.workq(["publish", "-q", queue] + options).run(input: Array("in".utf8))
      #expect(publish.status == 0, "\(publish.error)")
      #expect(publish.error == "", "\(publish.error)")
      try expect(drain(queue).map(\.text), equals: bodies)
    }
  }

  @Test func `publish reads and writes files whose names are not UTF-8`() throws {
    let scratch = try ScratchDirectory()
    let directory = "\(scratch.path)/files"
    let queue = freshQueue()
    let script = #"""
      mkdir "$2" && cd "$2" && name=$(printf 'caf\351') && printf '{"body":"x"}\nbad\n' >"$name"
      "$0" publish -q "$1" --jsonl -f "$name" --failed-to "$name.failed"
      echo "exit code $?"; cat "$name.failed"; "$0" publish -q "$1" -f "$name.none"; echo "exit code $?"
      """#
    let result = try shell(script, queue, directory).run()
    #expect(result.output == "exit code 3\nbad\nexit code 66\n", "\(result.error)")
    #expect(
      result.error.contains("cannot read 'caf\u{fffd}.none': No such file or directory"), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: ["x"])
  }

  @Test(
    .slow, .disabled(if: TestEnvironment.isSanitized, "a sanitizer needs memory of its own"),
    .disabled(if: TestEnvironment.measuresCoverage, "the counters of lines need memory of their own"),
    arguments: [[], ["--no-confirm"]])
  func `the memory of publish does not grow with its input`(options: [String]) throws {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-max-length": 1}"#)
    let script = """
      import resource, subprocess, sys
      with open(sys.argv[1]) as lines: status = subprocess.run(sys.argv[2:], stdin=lines).returncode
      print(status, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
      """
    let peaks = try [1000, 20_000].map { count in
      let lines = try TemporaryFile(
        String(repeating: String(repeating: "x", count: 1199) + "\n", count: count))
      var program = Program.workq(["publish", "--transient", "-l", "-q", queue] + options)
      program.arguments = ["-c", script, lines.path, program.path] + program.arguments
      program.path = "/usr/bin/python3"
      let fields = try program.run(limit: 300).output.split(whereSeparator: \.isWhitespace)
      try #require(fields.count == 2)
      try #require(fields[0] == "0")
      return try #require(Int(fields[1]))
    }
    // The second input is 23 MB larger than the first.
    #expect(peaks[1] - peaks[0] < 8 * 1024, "\(peaks) kB")
  }

  // MARK: Unreadable input and unwritable output

  @Test func `publish exits with 66 and sends nothing when an input file is missing or a directory`() throws {
    let queue = freshQueue()
    let file = try TemporaryFile("x\n")
    for (path, reason) in [("/nowhere/x", "No such file or directory"), ("/tmp", "Is a directory")] {
      for options in [[], ["-l"]] {
        let files = ["-f", file.path, "-f", path]
        let publish = try Program.workq(["publish", "-q", queue] + options + files).run()
        #expect(publish.status == 66)
        #expect(publish.error == "workq: cannot read '\(path)': \(reason)\n")
      }
    }
    try expect(exists(queue), equals: false)
  }

  @Test(arguments: [
    ("exec \"$0\" publish -q \"$1\" </", "Is a directory"),
    ("exec \"$0\" publish -l -q \"$1\" <&-", "Bad file descriptor"),
  ])
  func `publish exits with 74 when stdin cannot be read`(script: String, reason: String) throws {
    let publish = try shell(script, freshQueue()).run()
    #expect(publish.status == 74, "\(publish.error)")
    #expect(publish.error.contains("cannot read stdin: \(reason)"), "\(publish.error)")
    #expect(publish.error.split(separator: "\n").count == 1)
  }

  @Test func `publish exits with 74 when stdout is unwritable, and with 141 when its reader exits`() throws {
    let queue = freshQueue()
    for target in [">&-", ">/dev/full"] {
      let publish = try shell("exec \"$0\" publish --print-id -q \"$1\" x \(target)", queue).run()
      #expect(publish.status == 74, "\(publish.error)")
      #expect(publish.error.contains("cannot write to stdout"), "\(publish.error)")
    }
    let lines = Array(String(repeating: "x\n", count: 10_000).utf8)
    let script = "{ \"$0\" publish -l --print-id -q \"$1\"; echo \"status $?\" >&2; } | head -n 1"
    let head = try shell(script, queue).run(input: lines)
    #expect(head.outputLines.count == 1, "\(head.error)")
    #expect(head.error == "status 141\n", "\(head.error)")
  }

  @Test(.slow, arguments: [(">/dev/full", false), ("| head -n 1", true)])
  func `every record is published, spooled or in the file of --failed-to when stdout cannot be written`(
    output: String, spools: Bool
  ) throws {
    let queue = freshQueue()
    let failed = try TemporaryFile("")
    let scratch = try ScratchDirectory()
    let spool = "\(scratch.path)/spool"
    let option = spools ? "\"--spool=$3\"" : ""
    let script = "\"$0\" publish -l --print-id --failed-to \"$2\" \(option) -q \"$1\" \(output)"
    let lines = (1...20_000).map { "\($0)\n" }.joined()
    _ = try shell(script, queue, failed.path, spool).run(input: Array(lines.utf8))
    try expect(Program.workq("publish", "--flush-spool", "--spool=\(spool)").run().status, equals: 0)
    let rest = try String(contentsOfFile: failed.path, encoding: .utf8)
    let published = try waiting(in: queue)
    #expect(published > 0)
    #expect(!rest.isEmpty)
    #expect(rest == (published + 1...20_000).map { "\($0)\n" }.joined())
  }
}
