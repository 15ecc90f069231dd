import AMQP
import SystemSupport
import TestSupport
import Testing
import WorkQueue

@testable import workq

@Suite(.units) struct FieldOptionTests {
  @Test(
    arguments: [
      ("k=v", "k", .text("v")), ("k=", "k", .text("")), ("k=a:=b", "k", .text("a:=b")),
      ("k:=5", "k", .int64(5)), ("k:=9223372036854775807", "k", .int64(.max)),
      ("k:=-9223372036854775808", "k", .int64(.min)), ("k:=1e19", "k", .double(1e19)),
      ("k:=-5", "k", .int64(-5)), ("k:=true", "k", .boolean(true)), ("k:=1.5", "k", .double(1.5)),
      ("K: V w", "K", .text("V w")), ("K:   V", "K", .text("V")), ("K: a=b", "K", .text("a=b")),
      ("k=5", "k", .text("5")), ("k=true", "k", .text("true")),
    ] as [(String, String, FieldValue)])
  func `the separator determines whether a value is text`(
    text: String, name: String, value: FieldValue
  ) throws {
    let expected = FieldTable.Entry(name: name, value: value)
    try expect(OptionValue.parseTableEntry(text, acceptedForms: ""), equals: expected)
  }

  @Test(arguments: [
    "", "k", "=v", ":=5", ": v", "k:v", "k:=", "k:=x", "k:=inf", "k:=0x5", "k:=1e999",
    "k:=9223372036854775808", "k:=18446744073709551615", "k:=-9223372036854775809",
    "k:=123456789012345678901234567890", "k:=+9223372036854775808",
  ])
  func `refuses a malformed name-value pair or an unrepresentable number`(text: String) {
    #expect(throws: UsageError.self) { try OptionValue.parseTableEntry(text, acceptedForms: "") }
  }

  @Test func `keeps a value that is not UTF-8 as bytes`() throws {
    let argument = String(octets: Array("k=".utf8) + [0xff])
    try expect(OptionValue.parseTableEntry(argument, acceptedForms: "").value, equals: .octets([0xff]))
  }
}
