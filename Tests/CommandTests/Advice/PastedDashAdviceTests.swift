import TestSupport
import Testing

@testable import workq

/// Options whose dashes have become an en dash or an em dash.
@Suite(.units) struct PastedDashAdviceTests {
  private func words(_ line: String) -> [String] { line.split(separator: " ").map(String.init) }

  private func slip(_ line: String) -> Slip? {
    PastedDashAdvice.slip(in: words(line), of: Subcommand.named(words(line)[0]), isAtTerminal: true)
  }

  @Test(arguments: [
    ("publish –lines", "--lines"), ("publish —lines", "--lines"), ("publish –q mail –l", "-q -l"),
    ("declare mail –type=quorum", "--type"), ("status –uri x", "--uri"), ("publish –help", "--help"),
  ])
  func `shows the right spelling`(line: String, names: String) {
    #expect(slip(line)?.advice == "write \(names); if the dash is meant, put -- before it")
  }

  @Test(arguments: [
    "publish –Anna", "publish a – b", "publish –line", "publish –lines.", "publish –jobs", "publish –qmail",
    "publish -- –lines", "publish -q –lines a", "publish –=", "work -- grep –v", "pause a -- ls –q",
  ])
  func `other text, values, and words after two dashes stay as they are`(line: String) {
    #expect(slip(line) == nil)
  }

  @Test(arguments: [
    "work m –jobs 4", "work m –jobs 4 -- cat", "peek m –all", "publish --lines –q m", "–version",
    "–q m status",
    "purge m --if-empty –delete", "publish --no-such –lines",
  ])
  func `a command that is refused anyway names the dash`(line: String) {
    let failure = #expect(throws: Failure.self) { try Invocation.parse(words(line)) }
    #expect(failure?.message.contains("typographic dash (write -") == true)
  }

  @Test func `the message leaves out the value`() {
    #expect(slip("publish –url=amqp://u:secret@h")?.reason.hasPrefix("'–url' is not an option") == true)
  }

  @Test func `a suggested command can name a queue that such a dash has created`() {
    #expect(slip("retry \(Quoted.queueArgument("–count"))".replacing("'", with: "")) == nil)
  }
}
