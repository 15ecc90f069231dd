import Foundation
import TestSupport
import Testing

/// Paths that begin with a tilde, which a shell does not expand after `=`.
@Suite(.live) struct HomePathTests {
  private let queue: String = freshQueue("home")

  /// Runs a script in an empty directory, with the empty home directory `../home`.
  ///
  /// In the script, `publish` publishes to the queue, and `store` does so while the broker is unreachable.
  private func run(_ script: String) throws -> Program.Result {
    let start = #"""
      dir=$(mktemp -d) && cd "$dir" && trap 'cd / && rm -r "$dir"' EXIT && mkdir home cwd && cd cwd || exit
      HOME=$dir/home queue=$1 workq=$0
      publish() { "$workq" publish -q "$queue" "$@"; }
      store() { publish -u amqp://127.0.0.1:1 "$@"; }
      set -e

      """#
    return try shell(start + script, queue).succeed()
  }

  @Test func `a path after = may begin with the home directory's tilde`() throws {
    try expect(run("store --spool=~/kept x; ls . ../home").output, equals: ".:\n\n../home:\nkept\n")
  }

  @Test(arguments: [
    ("publish --spool=~/s 4", ["1", "2", "3", "4"]),
    ("publish --spool-directory=~/s 4", ["1", "2", "3", "4"]),
    (#""$workq" publish --flush-spool --spool=~/s"#, ["1", "2", "3"]),
  ])
  func `tasks below a directory named ~ are sent, too, and new ones go to the home directory`(
    send: String, tasks: [String]
  ) throws {
    let stored = #"store --spool='./~/s' 1; store --spool="$HOME/s" 2; store --spool=~/s 3"#
    let count = #"for d in './~/s' "$HOME/s"; do find "$d" -name '*.tasks2' | wc -l; done"#
    try expect(run("\(stored); \(count); \(send); \(count)").outputLines, equals: ["1", "2", "0", "0"])
    try expect(drain(queue).map(\.text), equals: tasks)
  }

  @Test func `--flush-spool finds a spool that exists only below a directory named ~`() throws {
    _ = try run(#"store --spool='./~/s' old; "$workq" publish --flush-spool --spool=~/s"#)
    try expect(drain(queue).map(\.text), equals: ["old"])
  }

  @Test func `the tilde of XDG_STATE_HOME, as a crontab sets it, stands for both directories`() throws {
    let script = #"""
      export XDG_STATE_HOME='./~/state'; publish --spool 1; literal=$(echo './~/state/workq/spool'/*)
      store --spool="$literal" 2
      XDG_STATE_HOME='~/state'; publish --spool 3; ls "$HOME/state/workq"
      """#
    try expect(run(script).output, equals: "spool\n")
    try expect(drain(queue).map(\.text), equals: ["1", "2", "3"])
  }

  @Test(arguments: ["mkdir './~'", #"ln -s "$HOME" './~'"#])
  func `--unless-waiting counts each spooled task once`(setUp: String) throws {
    let stored = #"store --spool='./~/s' 1; store --spool=~/s 2"#
    let limited = "for task in 3 4; do store --spool=~/s --unless-waiting 3 $task; done"
    _ = try run("\(setUp); \(stored); \(limited); publish --spool=~/s 5")
    try expect(drain(queue).map(\.text), equals: ["1", "2", "3", "5"])
  }

  @Test func `an unusable directory named ~ is reported, and holds up no task of the home directory`() throws
  {
    let result = try run(#"store --spool=~/s 1; mkdir './~'; touch './~/s'; publish --spool=~/s 2"#)
    #expect(result.error.contains("cannot use the spool: './~/s"), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: ["1", "2"])
  }

  @Test func `other options use the home directory, unless the literal path exists`() throws {
    let script = #"""
      printf home >"$HOME/task"; publish --file=~/task
      mkdir './~'; printf literal >'./~/task'; publish --file=~/task
      """#
    _ = try run(script)
    try expect(drain(queue).map(\.text), equals: ["home", "literal"])
  }
}
