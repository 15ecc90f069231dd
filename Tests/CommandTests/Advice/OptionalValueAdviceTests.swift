import TestSupport
import Testing

@testable import workq

/// Messages about the word after an option whose value is optional.
@Suite(.units) struct OptionalValueAdviceTests {
  private func settings(_ line: String) throws -> Settings {
    try CommandLines.settings(line.split(separator: " ").map(String.init))
  }

  private func warningAboutWait(_ arguments: String, hasInput: Bool) throws -> String? {
    try OptionalValueAdvice.warningAboutWait(settings("publish \(arguments)"), hasInput: hasInput)
  }

  @Test(arguments: [
    ("--wait 101", "the task is read from stdin"), ("--wait 101 -q jobs", "the task is read from stdin"),
    ("--wait 101 small", "not part of the task"),
  ])
  func `a bare number after --wait that may be the task gets a warning`(
    arguments: String, part: String
  ) throws {
    let warning = try #require(try warningAboutWait(arguments, hasInput: true))
    #expect(warning.hasPrefix("101 after --wait is a time limit in seconds"))
    #expect(warning.contains(part))
  }

  @Test(arguments: [
    "--wait=60", "--wait 10m", "--wait 10m job", "--wait 60 -l", "-f list --wait 60", "--wait 60 -",
    "job --wait 60", "--wait 60 -- job", "--wait 60 -q jobs job", "--wait -- 101", "--wait job",
  ])
  func `a limit of --wait that cannot be the task gets no warning`(arguments: String) throws {
    try expect(warningAboutWait(arguments, hasInput: true), equals: nil)
  }

  @Test func `a bare number after --wait is refused if there is no task`() {
    let failure = #expect(throws: Failure.self) { try warningAboutWait("--wait 101", hasInput: false) }
    #expect(failure?.status == .usage)
    #expect(failure?.message.contains("--wait -- 101") == true)
  }

  @Test(
    arguments: [
      ("publish --spool /tmp job", "--spool=/tmp"), ("publish --spool /no/spool job", "--spool=/no/spool"),
      ("publish --spool resize cat.jpg", nil), ("publish --spool -- /tmp job", nil),
      ("publish --spool=/tmp /tmp job", nil), ("publish --spool /tmp", nil),
      ("work --resident lines -- cat", "--resident=lines"), ("work --resident jobs -- cat", nil),
      ("work --resident=lines lines -- cat", nil),
    ] as [(String, String?)])
  func `a word that looks like the value of the option before it gets a warning`(
    line: String, remedy: String?
  ) throws {
    let warnings = try settings(line).warnings
    guard let remedy else {
      #expect(warnings == [])
      return
    }
    #expect(warnings.map { $0.contains("write \(remedy);") } == [true], "\(warnings)")
  }

  @Test func `a directory after --spool that is the whole task gets a note`() throws {
    try expect(
      settings("publish --spool /tmp").terminalNotes.map { $0.contains("--spool=/tmp") }, equals: [true])
  }

  @Test(arguments: [("publish", "wait"), ("status", "watch"), ("declare", "dead-letter")])
  func `the help shows an optional value only after =`(subcommand: String, name: String) throws {
    let option = try #require(Subcommand.named(subcommand)?.options.first { $0.longName == name })
    #expect(option.heading == "--\(name)[=<\(option.valueName)>]")
  }
}
