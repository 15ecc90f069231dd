import TestSupport
import Testing

@testable import workq

@Suite(.units) struct QuotedTests {
  @Test(arguments: [
    ("First message.", "'First message.'"), ("", "''"), ("it's", #""it's""#),
    (#"it's "so""#, #"'it\'s "so"'"#), (#"say "hi""#, #"'say "hi"'"#), ("a\nb\r\t\\", #"'a\nb\r\t\\'"#),
    ("\u{0}\u{1b}[2J\u{7f}", #"'\x00\x1b[2J\x7f'"#), ("Käse 🧀 日本", "'Käse 🧀 日本'"),
    ("\u{a0}\u{ad}\u{200b}\u{2028}\u{2029}", #"'\xa0\xad\u200b\u2028\u2029'"#),
    ("\u{e000}\u{e0001}", #"'\ue000\U000e0001'"#),
  ])
  func `quotes text like Python's repr`(text: String, expected: String) {
    #expect(Quoted.bytes(Array(text.utf8)) == expected)
  }

  @Test func `quotes bytes that are not UTF-8 like Python's repr of bytes`() {
    #expect(Quoted.bytes([0xff, 0x41, 0, 0x27, 0x0a, 0x5c]) == #"b"\xffA\x00'\n\\""#)
  }

  /// A quotation mark and a combining accent form one `Character`, and the quotation mark must still be escaped.
  @Test(.alone) func `a shell reads a word as it was, whatever follows a quotation mark`() throws {
    for word in ["p'\u{301};echo PASTED;:'", "it's", "-n", "~", "a b\n$x"] {
      let echo = Program("/bin/sh", ["-c", "printf %s \(Quoted.shellWord(word))"])
      try expect(echo.run().output, equals: word)
    }
  }

  @Test func `quotes the beginning of a long body, and its length`() {
    #expect(Quoted.truncated(Array("First message.".utf8), maxBytes: 100) == "'First message.'")
    let text = String(repeating: "x", count: 99)
    #expect(Quoted.truncated(Array("\(text)éa".utf8), maxBytes: 100) == "'\(text)'… (102 bytes)")
  }

  /// This takes milliseconds, unless each escape copies all the text before it.
  @Test func `quotes a megabyte that is full of escapes`() {
    #expect(Quoted.bytes([UInt8](repeating: 0xff, count: 1 << 20)).utf8.count == 4 << 20 + 3)
  }
}
