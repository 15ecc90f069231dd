import TestSupport
import Testing

@testable import workq

/// Options as they stand in a man page.
@Suite(.units) struct OptionSectionTests {
  @Test func `writes options, values, literals, variables and page references as mdoc macros`() throws {
    let option = Option.value(
      "output", short: "o", aliases: ["out"], valueName: "k=v", default: "a b", environment: ["SOME_NAME"],
      summary: "Summary of <k=v>",
      details: #"See workq-work(1): `\n`, `x "y"`, (--spool=<dir>), -x and `?`. Of <n> one."#
    ) { _, _ in }
    let group = OptionGroup(title: "Title", introduction: "Of --lines only one.", options: [option])
    let subcommand = Subcommand(
      name: "x", summary: "", operands: .list("word", atMost: nil), examples: "", description: "",
      optionGroups: { [group] }, run: { _ in })
    let lines = OptionSection(subcommand).lines
    let expected = #"""
      .Ss Title
      Of
      .Fl -lines
      only one.
      .Bl -tag -width Ds
      .It Fl o , -output , -out Ar k Ns = Ns Ar v
      Summary of <k=v> (default: a b).
      Without the option,
      .Ev SOME_NAME
      is used.
      See
      .Xr workq-work 1 :
      .Ql \en ,
      .Ql "x \(dqy\(dq" ,
      .Fl ( -spool Ns = Ns Ar dir ) ,
      .Fl x
      and
      .Ql \&? .
      Of
      .Ar n
      one.
      .El
      """#
    #expect(lines.prefix { !$0.hasPrefix(".Ss Connection") }.joined(separator: "\n") == expected)
  }

  @Test func `links a section, and names its page only if that is another one`() {
    let option = Option.flag(
      "flag", summary: "Summary", details: "See THE SPOOL in workq-x(1); see INPUT in workq-json(7)."
    ) { _ in }
    let subcommand = Subcommand(
      name: "x", summary: "", operands: .list("word", atMost: nil), examples: "", description: "",
      optionGroups: { [OptionGroup(title: "Title", options: [option])] }, run: { _ in })
    let lines = OptionSection(subcommand).lines.drop { $0 != "See" }.prefix { $0 != ".El" }
    #expect(Array(lines) == ["See", ".Sx THE SPOOL ;", "see", ".Sx INPUT", "in", ".Xr workq-json 7 ."])
  }
}
