import Foundation
import TestSupport
import Testing

/// Follows README.md at a terminal, from the state that `make demo` leaves: a release build that is not on PATH, and
/// no running broker.
@Suite(.live) struct ReadmeTests {
  /// The shell's prompt after a success: it begins with the exit status of the last command.
  private static let prompt = "0$"

  @Test(.long) func `the examples of the README print what they show, after make broker`() throws {
    let readme = try String(contentsOfFile: "\(TestEnvironment.repository)/README.md", encoding: .utf8)
    // `ExampleTests` and `ReadmeScriptTests` run the two blocks that show no output.
    let sessions = readme.replacing(#/(?s)<!-- (?:overview|script) -->\n```sh\n.*?\n```/#, with: "")
    let blocks = sessions.matches(of: #/(?s)\n```sh\n(.*?)\n```/#).map { String($0.1) }
    try #require(blocks.count > 2)
    try #require(blocks[0].hasPrefix("make demo "))
    let home = try ScratchDirectory()

    // With this variable, the new broker takes no port from a broker that another test has stopped.
    let first = try Self.terminal(
      in: TestEnvironment.repository, variable: #"WORKQ_TEST_BROKERS="$WORKQ_TEST_BROKERS""#)
    // `make demo` has made these two targets. To make them again could replace the binary that other tests use.
    try first.type("\(blocks[1]) --assume-old=deps --assume-old=release")
    try first.waitFor("that the broker runs", within: 300) { $0.contains("press Ctrl-C") }
    let exports = try first.screen().matches(of: /export .*/).map { String($0.0) }
    try #require(exports.count == 2)

    let second = try Self.terminal(in: home.path, variable: "TMPDIR='\(home.path)'")
    for export in exports { try Self.enter(export, into: second) }
    for block in blocks.dropFirst(2) {
      try #require(block.hasPrefix("$ "), "an example shows its prompts and its output")
      for step in "\n\(block)".components(separatedBy: "\n$ ").dropFirst() {
        let lines = step.components(separatedBy: "\n")
        let printed = try Self.enter(lines[0], into: second)
        let shown = lines.dropFirst().joined(separator: "\n")
        // Three dots match any text within a line.
        let pattern = NSRegularExpression.escapedPattern(for: shown).replacing(#"\.\.\."#, with: ".*")
        let isSame = try printed.wholeMatch(of: Regex(pattern)) != nil
        #expect(isSame, "'\(lines[0])' shows:\n\(shown)\nand printed:\n\(printed)")
      }
    }

    try first.press("C-c")
    try first.waitFor("that make has exited with 0", within: 120) { screen in
      screen.trimmingCharacters(in: .newlines).hasSuffix(Self.prompt)
    }
  }

  /// Returns a terminal whose shell has only the system's programs on its PATH, and this one further variable.
  private static func terminal(in directory: String, variable: String) throws -> Tmux {
    let terminal = try Tmux(columns: 250, rows: 100)
    try terminal.type(
      #"cd '\#(directory)' && clear && exec env -i PATH=/usr/bin:/bin TERM="$TERM" PS1='$?$ ' \#(variable) sh"#
    )
    try terminal.waitFor("the new shell's prompt") { $0.hasPrefix(prompt) }
    return terminal
  }

  /// Types a command, which must succeed, and returns the text that it leaves on the screen.
  @discardableResult
  private static func enter(_ command: String, into terminal: Tmux) throws -> String {
    let earlierLines = try terminal.screen().split(separator: "\n").count
    try terminal.type(command)
    var lines: [Substring] = []
    try terminal.waitFor("the prompt after '\(command)'", within: 120) { screen in
      lines = Array(screen.split(separator: "\n").dropFirst(earlierLines))
      return lines.last?.wholeMatch(of: /\d+\$/) != nil
    }
    try #require(lines.last == prompt[...], "'\(command)' has failed: \(lines)")
    return lines.dropLast().joined(separator: "\n")
  }
}
