import Foundation
import TestSupport
import Testing

/// Tests that advice fits the mistake, and stays away from similar command lines that have another cause.
@Suite(.live) struct FittingAdviceTests {
  private let queue = freshQueue("advice")

  @Test(arguments: [
    ("gzip -k {}", "leave out the quotes"), ("/bin/gzip -k {}", "leave out the quotes"),
    ("A=1", "a command line needs a shell"), ("A=/tmp", "a command line needs a shell"),
    ("cd", "a command line needs a shell"), (".", "a command line needs a shell"),
    ("cat | wc", "a command line needs a shell"), ("mytool", "it is not in PATH"),
    ("./my scripts/job", "looked in"), ("./year=2024/job", "looked in"), ("./a & b", "is it a program?"),
    ("~/job x", "a command line needs a shell"), ("a=b c/job", "looked in"),
    ("--jobs=4", "it is not in PATH"), ("source", "a command line needs a shell: bash -c"),
    ("cd app && source env.sh", "a command line needs a shell: bash -c"),
  ])
  func `a command that cannot run gets the same advice at the start and at a task`(
    program: String, advice: String
  ) throws {
    let directory = try ScratchDirectory()
    try directory.write([], to: "a & b")
    try publish(["task"], to: queue)
    let result = try shell(
      #"cd "$2" && mkdir 'a=b c' && "$0" work "$1" --drain -- "$3""#, queue, directory.path, program
    )
    .run()
    #expect(result.status == 78)
    #expect(result.error.ranges(of: "(\(advice)").count == 2, "\(result.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [
    (["publish", "--csv", "--delimiter", ";"], "to separate cells, write --csv=';'"),
    (["peek", "--match", "bob"], "(use HEADER=VALUE; to search the body, use --grep)"),
    (["peek", "--match", "=bob"], "(use HEADER=VALUE)"),
  ])
  func `a refused option names the option that was probably meant`(arguments: [String], advice: String) throws
  {
    let result = try Program.workq(arguments).run()
    #expect(result.status == 64)
    #expect(result.error.contains(advice), "\(result.error)")
  }

  @Test(arguments: [("work", "to exit"), ("pause", "to end the pause")])
  func `a process that ignores Ctrl-C advises kill`(subcommand: String, purpose: String) throws {
    try Program.workq("declare", queue).succeed()
    let command = subcommand == "work" ? "-- cat" : ""
    let running = try shell(#"trap '' INT; exec "$0" \#(subcommand) "$1" \#(command)"#, queue).start()
    try running.waitForError("run 'kill \(running.pid)' \(purpose)")
    running.signal(SIGTERM)
    #expect(try !running.end().error.contains("Ctrl-C"))
  }

  @Test(arguments: [
    ("-f list", 1), ("<list", 1), ("-f list --lines", 0), ("-f list --quiet", 0), ("-f list -f list", 0),
    ("-f - <list", 0), ("-f letter", 0), ("-f list 2>&1 | cat", 0),
  ])
  func `a list in a file gets the note that it gets on stdin`(options: String, noteCount: Int) throws {
    let directory = try ScratchDirectory()
    try directory.write(Array("a.log\nb.log\n".utf8), to: "list")
    try directory.write(Array("Hello,\n\nand goodbye\n".utf8), to: "letter")
    let publish = shell(#"cd "$2" && "$0" publish -q "$1" \#(options)"#, queue, directory.path)
    let screen = try publish.inTerminal().succeed().output
    #expect(screen.ranges(of: "add --lines").count == noteCount, "\(screen)")
  }

  @Test(arguments: [
    ("work -e logs -- cat", 64), ("work --exchange=logs -- cat", 64), ("work --bind logs:a -- cat", 64),
    ("declare --exchange logs", 64), ("publish -e amq.direct -r $1", 65),
    ("publish --lines -e amq.direct -r $1", 65),
  ])
  func `a missing binding leads to declare --bind`(line: String, status: Int32) throws {
    let result = try shell(#"echo task | "$0" \#(line)"#, queue).run()
    #expect(result.status == status)
    #expect(result.error.contains("workq declare QUEUE --bind EXCHANGE:KEY"), "\(result.error)")
  }

  @Test func `--bind in a task still leads to two dashes`() throws {
    let result = try Program.workq("publish", "gunicorn", "--bind", ":80").run()
    #expect(result.error.contains("put -- before the task"), "\(result.error)")
  }
}
