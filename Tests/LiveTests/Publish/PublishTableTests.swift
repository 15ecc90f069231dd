import Foundation
import TestSupport
import Testing

/// `--csv` together with the other options of publish and call; `CSVParserTests` has the forms of tables.
@Suite(.live) struct PublishTableTests {
  private let queue = freshQueue("table")
  private let directory: ScratchDirectory

  init() throws { directory = try ScratchDirectory() }

  /// Runs a script in the scratch directory, in which `publish` stands for `workq publish --csv` with the queue.
  private func run(_ script: String, files: [String: String] = [:]) throws -> Program.Result {
    for (name, text) in files { try Data(text.utf8).write(to: URL(filePath: "\(directory.path)/\(name)")) }
    let prelude = #"cd "$2"; queue=$1; publish() { "$0" publish --csv -q "$queue" "$@"; }; "#
    return try shell(prelude + script, queue, directory.path).run()
  }

  @Test func `each input has its own header, and stdin is read from where it stands`() throws {
    let result = try run(
      "{ read -r title; publish --print-id -f a -f -; } <b && publish --print-id -C text/plain <a",
      files: ["a": "x,y\n1,2", "b": "Title\nz;x\n3;4\n"])
    #expect(result.status == 0, "\(result.error)")
    let tasks = try drain(queue)
    #expect(tasks.map(\.text) == [#"{"x":"1","y":"2"}"#, #"{"z":"3","x":"4"}"#, #"{"x":"1","y":"2"}"#])
    #expect(tasks.compactMap(\.id) == result.outputLines)
    let types = tasks.compactMap { $0.properties["content_type"] as? String }
    #expect(types == ["application/json", "application/json", "text/plain"])
  }

  @Test(arguments: [
    ("publish -f good -f repeated", "both named"), ("cat repeated | publish", "both named"),
    (#"cat repeated | "$0" call --csv -q "$1""#, "both named"),
    (#"{ seq -f %0100.0f 1000; printf '\344\n'; } >late; publish <late"#, "line 1001: not UTF-8"),
    ("publish -f good -f other --failed-to rest", "columns differ"),
  ])
  func `a refusal comes before anything is published`(script: String, reason: String) throws {
    let result = try run(
      script, files: ["good": "a,b\n1,2\n", "repeated": "a,a\na,b\n", "other": "a,c\n1,2\n"])
    #expect(result.status == 65)
    #expect(result.error.contains(reason))
    try expect(exists(queue), equals: false)
  }

  @Test(arguments: [
    ("7,2027-01-04 10:00,ok\n", "7, 2027-01-04 10:00, ok", 0), ("7,ok\n8,ok\n", "7, ok", 1),
    ("ann,ok\n", "ann, ok", 0), ("ann|ok", "ann, ok", 0),
  ])
  func `a script learns in one line which row may have been lost as the header`(
    table: String, row: String, taskCount: Int
  ) throws {
    try Program.workq("declare", queue).succeed()
    let result = try run("publish -f table && publish --quiet <table", files: ["table": table])
    #expect(result.status == 0)
    #expect(result.error.contains("line 1 of 'table' is taken as the header, not as a task: '\(row)'"))
    #expect(result.error.split(separator: "\n").count == 1)
    try expect(drain(queue).count, equals: 2 * taskCount)
  }

  @Test func `the failed rows of different tables can be published again`() throws {
    let result = try run(
      "publish -f a -f b --no-declare --failed-to rest; publish -f rest --failed-to more && test ! -e more",
      files: ["a": "sep=|\r\nx|y\r\n\"1\n\"|2\r\n", "b": "x;y\n3|\"4;\"5;\"\n"])
    #expect(result.status == 0, "\(result.error)")
    try expect(
      drain(queue).map(\.text).sorted(), equals: [#"{"x":"1\n","y":"2"}"#, #"{"x":"3|\"4","y":"5;"}"#])
  }

  @Test func `a malformed row is kept below the header, and the others are published`() throws {
    let result = try run(
      "publish -f a --failed-to rest; echo $?; cat rest", files: ["a": "x,y\n1,2\n3\n4,5\n"])
    #expect(result.output == "3\nx,y\n3\n")
    #expect(result.error.contains("record 2 (line 3 of 'a': 1 cell, but the header has 2)"))
    try expect(drain(queue).count, equals: 2)
  }

  @Test func `repeated names are reported once, and --failed-to has the header as it was`() throws {
    let result = try run("publish -f a --failed-to rest; cat rest", files: ["a": "x,y,x\n1,2,3\n4\n"])
    #expect(result.output == "x,y,x\n4\n")
    #expect(result.error.ranges(of: "become 'x_2'").count == 1, "\(result.error)")
    try expect(drain(queue).map(\.text), equals: [#"{"x":"1","y":"2","x_2":"3"}"#])
  }

  @Test func `failed rows with pipes keep their columns, even if the first of them has no pipe`() throws {
    let result = try run(
      "publish -f a --failed-to rest; publish -f rest; cat rest", files: ["a": "x|y\n1|2\n3\n"])
    #expect(result.output == "sep=|\nx|y\n3\n")
    try expect(drain(queue).map(\.text), equals: [#"{"x":"1","y":"2"}"#])
  }

  @Test(arguments: ["-f plain -f spaced", "-f spaced -f plain"])
  func `failed rows keep their values below a header with other spaces`(inputs: String) throws {
    let result = try run(
      "publish \(inputs) --no-declare --failed-to rest; publish -f rest",
      files: ["plain": "x,y\n1, a\n", "spaced": "x, y\n2, \"b,c\"\n"])
    #expect(result.status == 0, "\(result.error)")
    try expect(drain(queue).map(\.text).sorted(), equals: [#"{"x":"1","y":" a"}"#, #"{"x":"2","y":"b,c"}"#])
  }

  @Test func `a repeated header is skipped with one warning, although a file is read twice`() throws {
    let result = try run("cat a a >both; publish --quiet <a; publish <both", files: ["a": "x,y\n1,2\n"])
    #expect(result.status == 0)
    #expect(
      result.error == "workq: line 3 of stdin: the header comes again; skipping all rows that repeat it\n")
    try expect(drain(queue).count, equals: 3)
  }

  @Test(arguments: [
    #"printf 'Report,,\nx,y,\n1,2,\n'"#, #"printf 'sep=;\nReport;\nx;y\n1;2\n'"#,
    #"printf 'sep=:\nReport:\nx:y\n1:2\n'"#,
    #"printf 'Report\t\r\nx\ty\r\n1\t2\r\n' | iconv -t UTF-16"#, #"printf 'Report\rx,y\r1,2\r'"#,
  ])
  func `the advised command removes a title`(writer: String) throws {
    let refusal = try run("\(writer) >a; publish <a")
    let filter = try #require(refusal.error.firstMatch(of: #/remove it with ([^;]+);/#)).1
    let result = try run("cat a | \(filter) | publish")
    #expect(result.status == 0, "\(result.error)")
    try expect(drain(queue).map(\.text), equals: [#"{"x":"1","y":"2"}"#])
  }

  @Test(arguments: [
    ("x,y\n1,2\n3\n", "", true), ("x,y\n3\n", "", false), ("x,y\n1,2\n3\n", "--failed-to rest", false),
  ])
  func `--failed-to is advised if a table is published in part`(
    table: String, option: String, isAdvised: Bool
  ) throws {
    let result = try run("publish \(option) <a", files: ["a": table])
    #expect(result.error.contains("--failed-to") == isAdvised, "\(result.error)")
  }

  @Test(arguments: [("--csv", "x\n1\n"), ("--jsonl", #"{"body":"1"}"#)])
  func `call advises no option that it refuses`(option: String, input: String) throws {
    try Program.workq("declare", queue).succeed()
    let replier = try worker(queue, ["--reply", "--count", "1"], script: "seq 2").start()
    let result = try run(#""$0" call \#(option) -q "$1" --timeout 2m <a"#, files: ["a": input])
    #expect(result.error.hasSuffix("(to tell replies apart, use --json)\n"), "\(result.error)")
    try expect(replier.end().status, equals: 0)
  }

  @Test func `rows wait in the spool`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    proxy.refuse(true)
    let result = try run(
      #"publish -f a --spool=s -u \#(proxy.url(of: .shared)) && "$0" publish --flush-spool --spool=s"#,
      files: ["a": "x\n1\n"])
    #expect(result.status == 0, "\(result.error)")
    try expect(drain(queue).map(\.text), equals: [#"{"x":"1"}"#])
  }

  @Test func `a row is published while its pipe stays open, and a terminal shows the columns`() throws {
    let queue = try emptyQueue()
    let pipe = try NamedPipe()
    let publisher = try Program.workq("publish", "--csv", "-q", queue, "-f", pipe.path).inTerminal().start()
    try pipe.write("x,y\r1,2\r")
    try waitUntil("the row is in the queue") { try waiting(in: queue) == 1 }
    try pipe.close()
    try #expect(publisher.end().output.contains("columns: 'x' and 'y'"))
  }

  @Test func `a terminal shows only the beginning of a long name`() throws {
    let name = String(repeating: "n", count: 1000)
    let table = try TemporaryFile("\(name)\n1\n")
    defer { withExtendedLifetime(table) {} }
    let publisher = try Program.workq("publish", "--csv", "-q", queue, "-f", table.path).inTerminal().start()
    try #expect(publisher.end().output.contains("columns: '\(name.prefix(200))… ("))
  }

  @Test func `call prints a line for each row, and publish waits for rows`() throws {
    try Program.workq("declare", queue).succeed()
    let replier = try worker(queue, ["--reply", "--count", "3"], script: "cat").start()
    let result = try run(
      #""$0" call --csv -q "$1" --timeout 2m <a; echo $?; head -n 2 a | publish --wait"#,
      files: ["a": "x,y\n1,2\n\n3\n\"4\n\",5\n"])
    #expect(result.output == #"{"x":"1","y":"2"}\#n\#n{"x":"4\n","y":"5"}\#n1\#n"#)
    #expect(result.status == 0, "\(result.error)")
    try expect(replier.end().status, equals: 0)
  }

  @Test(arguments: [
    (#"publish --csv=\t"#, #"--csv='\t'"#), ("publish --csv=", "cannot separate"),
    ("publish ';'", "--csv=';'"),
    ("publish --colsep ,", "use --csv"), (#""$0" work --colsep ,"#, "workq publish --csv"),
  ])
  func `a wrong guess leads to the right option`(script: String, advice: String) throws {
    let result = try run(script)
    #expect(result.status == 64)
    #expect(result.error.contains(advice))
  }
}
