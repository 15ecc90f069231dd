import Foundation
import TestSupport
import Testing

/// Tests readers whose output exceeds their buffer of 16 MiB.
@Suite(.live) struct PipedReadingTests {
  private let host: OwnVirtualHost

  init() throws {
    host = try OwnVirtualHost()
    try host.sh(
      "workq declare q --type quorum --delivery-limit 1; seq -f %0100000.0f 360 | workq publish -l -q q")
  }

  /// The limits stand for a disk that is full at once, and after the first buffer.
  @Test(arguments: ["unlimited", "1000", "20000000"])
  func `the output is whole, and head loses no task, whatever room TMPDIR has`(limit: String) throws {
    let peek = "prlimit --fsize=\(limit) workq peek q --count all --json"
    let result = try host.sh(
      """
      for round in 1 2; do { \(peek) || echo $? >&2; } | head -n 1 >/dev/null; done
      \(peek) | jq '.body[-3:] | tonumber'
      """)
    #expect(result.error == "141\n141\n")
    #expect(result.outputLines == (1...360).map { "\($0)" })
  }

  @Test func `an open pager holds no task`() throws {
    let gate = try NamedPipe()
    let script = #""$0" peek q --count all --json | { head -c 1; read -r line <"$1"; }"#
    let pager = try shell(script, gate.path, at: host.broker).start()
    try pager.waitForOutput("{")
    try expectWaiting(in: "q", at: host.broker, equals: 360)
    try gate.write("q\n")
    try expect(pager.end().status, equals: 0)
  }

  @Test func `without O_TMPFILE, the output waits in an unlinked file, and not in memory`() throws {
    let result = try host.sh(
      """
      mkdir tmp; export TMPDIR=$PWD/tmp
      strace -o calls -P "$TMPDIR" -e trace=openat -e inject=openat:error=EOPNOTSUPP \
        sh -c 'echo $$ >pid; exec workq peek q --count 200 --json' |
        { head -c 1 >/dev/null; readlink /proc/$(cat pid)/fd/* | grep -c "^$TMPDIR/workq-.* (deleted)"; wc -l; }
      """)
    #expect(result.outputLines == ["1", "200"])
  }
}
