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

  @Test(
    .slow, .disabled(if: TestEnvironment.isSanitized),
    arguments: [
      (#"printf 'a\tb\tc\nx\t"'; yes | head -n 7000000; echo '"'"#, "--csv", "2 cells, but"),
      (
        #"printf '{"body":"","ttl":["'; head -c 30M /dev/zero | tr '\0' '\177'; echo '"]}'"#, "--jsonl",
        "ttl must"
      ),
      (#"printf '{"body":['; yes 0, | head -n 9000000 | tr -d '\n'; echo ']}'"#, "--jsonl", "values; put"),
    ])
  func `a record is checked in little more memory than it has`(input: String, format: String, reason: String)
    throws
  {
    let script = #"ulimit -v 400000; { \#(input); } | "$0" publish \#(format) -q "$1""#
    let result = try shell(script, freshQueue()).run()
    #expect(result.error.contains(reason), "\(result.error)")
  }

  @Test(.slow, .disabled(if: TestEnvironment.isSanitized))
  func `--fields does not store the items of a field that it does not use`() throws {
    let script = #"""
      { printf '{"a":"x","b":['; yes '[[[0]]],' | head -n 1900000 | tr -d '\n'; echo ']}'; } | "$0" publish -q "$1"
      ulimit -v 400000; "$0" work -q "$1" --drain --fields -- echo {a}
      """#
    let result = try shell(script, freshQueue()).run()
    #expect(result.output == "x\n", "\(result.error)")
  }
}
