import TestSupport
import Testing

/// Input that is far beyond what a broker accepts; the tests take turns, because a record without end needs memory.
@Suite(.live, .serialized) struct InputLimitTests {
  @Test(.slow, arguments: ["publish", "publish --lines", "call --lines"])
  func `a record without end is refused`(command: String) throws {
    let result = try shell(#"head -c 600M /dev/zero | "$0" \#(command) -q "$1""#, freshQueue()).run()
    #expect(result.status == 65, "\(result.error)")
    #expect(result.error.contains("a record is larger than 512 MiB"))
  }

  @Test func `a record without end is counted, and the message says what the file of failed records lacks`()
    throws
  {
    let directory = try ScratchDirectory()
    defer { withExtendedLifetime(directory) {} }
    let script = #"cd "$2"; { echo a; head -c 600M /dev/zero; } | "$0" publish -l -q "$1" --failed-to rest"#
    let result = try shell(script, freshQueue(), directory.path).run()
    #expect(result.status == 3, "\(result.error)")
    #expect(result.error.containsWhole("1 published, 1 not: "))
    #expect(result.error.contains("the rest of stdin were not read, and are not in 'rest'"))
  }

  @Test(.slow) func `too many headers are refused within a limit on processor time`() throws {
    let headers = (0..<100_000).map { #""\#($0)":1"# }.joined(separator: ",")
    let result = try shell(#"ulimit -t 30; "$0" publish --jsonl -q "$1""#, freshQueue())
      .run(input: Array(#"{"body":"x","headers":{\#(headers)}}"#.utf8))
    #expect(result.status == 65, "\(result.error)")
  }
}
