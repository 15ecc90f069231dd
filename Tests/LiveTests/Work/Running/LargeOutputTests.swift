import Foundation
import TestSupport
import Testing

/// Tests output beyond the 16 MiB that a message or an event can have.
@Suite(.live) struct LargeOutputTests {
  private let queue = freshQueue("large")
  private let size = 18 << 20
  private var flood: String { #"head -c \#(size) /dev/zero | tr '\0' x"# }

  @Test(
    .slow,
    arguments: [
      (["--then", freshQueue("next")], "more than 16 MiB"), (["--json"], #""truncated":true"#),
    ])
  func `stores only one byte more than can be used`(options: [String], message: String) throws {
    try publish(["a"], to: queue)
    // A write beyond this limit on the size of a file would fail.
    let script = #"prlimit --fsize=\#((16 << 20) + 1) "$0" work -q "$@" | tail -c 4000"#
    let arguments = [queue, "--count", "1"] + options + ["--", "sh", "-c", flood]
    let result = try Program("/bin/sh", ["-c", script, TestEnvironment.binary] + arguments).run()
    #expect((result.output + result.error).contains(message), "\(result.output)\(result.error)")
    #expect(!result.error.contains("TMPDIR"), "\(result.error)")
  }

  @Test func `grouped output and the file of --output-dir are complete`() throws {
    try publish(["a", "b"], to: queue)
    let grouped = try worker(queue, ["--count", "1", "--output", "grouped"], script: flood).succeed()
    expect(grouped.outputBytes.count, equals: size + 1)
    let directory = try ScratchDirectory()
    let options = ["--count", "1", "--then", freshQueue("next"), "--output-dir", directory.path]
    _ = try worker(queue, options, script: flood).run()
    let count = try shell(#"find "$1" -name '*.log' -exec cat {} + | wc -c"#, directory.path).succeed()
    #expect(count.output == "\(size)\n")
  }

  @Test func `retry --through gives the broker the whole body`() throws {
    try publish(["a"], to: queue)
    _ = try worker(queue, ["--count", "1"], script: "exit 65").run()
    // The tests' broker accepts 128 MiB in every version.
    try Program.workq("retry", queue, "--through", flood).succeed()
    try expect(Peer.amqp("get", "-q", queue).succeed().outputBytes.count, equals: size)
  }
}
