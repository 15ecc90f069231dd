import TestSupport
import Testing

@testable import workq

/// The candidates that the program offers to the shells' completions.
@Suite(.units) struct ShellCompletionCandidateTests {
  /// Returns the candidates, without their summaries, for a line whose last argument is incomplete.
  private static func offers(_ line: String) throws -> [String] {
    let arguments = line.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
    return text(for: arguments).split(separator: "\n").compactMap {
      $0.split(separator: "\t").first.map(String.init)
    }
  }

  private static func text(for arguments: [String]) -> String {
    ShellCompletions.candidates(for: arguments[...]) { _ in
      ["mail": ["mail.failed"], "pdf": [], ":file": [], "two\nlines": []]
    }
  }

  private static let workQueues = ["mail", "pdf"]
  private static let allQueues = ["mail", "mail.failed", "pdf"]

  @Test(
    arguments: [
      ("", Subcommand.names + ["help"]), ("-v pub", Subcommand.names + ["help"]),
      ("-q mail ", Subcommand.names + ["help"]), ("help ", Subcommand.names + ["tutorial"]),
      ("help work ", Subcommand.names + ["tutorial"]),
      ("publish ", []), ("nonsense ", []), ("move a ", allQueues), ("move a b ", []),
      ("status mail ", workQueues), ("peek ", allQueues), ("peek mail ", []), ("work ", workQueues),
      ("work mail ", []), ("pause a b ", workQueues), ("cancel m", ["mail"]), ("work --also ", workQueues),
      ("work --then=", workQueues), ("retry --failed-queue ", allQueues), ("wait --delay ", ["all"]),
      ("work --output ", ["passthrough", "tagged", "grouped"]),
      ("work --output=t", ["passthrough", "tagged", "grouped"]),
      ("-q mail work -j 2 --log j", ["text", "json"]), ("--color ", ["auto", "always", "never"]),
      ("work -vq ", workQueues), ("publish --file ", [":file"]), ("publish -f ", [":file"]),
      ("publish --spool=", [":directory"]), ("publish --spool ", []), ("publish --lines=", []),
      ("status --watch ", workQueues), ("publish --no-such ", []), ("publish --no-such=", []),
      ("work -- ", [":command 3"]), ("-q mail work -j 2 -- nice -n ", [":command 7"]),
      ("work -q -- -- ", [":command 5"]), ("work -q -- ", workQueues), ("publish -- -", []),
      ("-- work -", nil),
    ] as [(String, [String]?)])
  func `completion offers what fits at the end of a line`(line: String, expected: [String]?) throws {
    let offers = try Self.offers(line)
    guard let expected else {
      #expect(offers.contains("--jobs"))
      return
    }
    #expect(offers == expected)
  }

  @Test(arguments: [nil] + Subcommand.names)
  func `completion offers every option except given ones that do not repeat, and what these exclude`(
    name: String?
  ) throws {
    let line = name.map { "\($0) " } ?? ""
    let options = name.flatMap(Subcommand.named)?.options ?? Invocation.commonOptionGroups.flatMap(\.options)
    try expect(Self.offers("\(line)-"), equals: options.flatMap(\.names))
    let omittedNames = ["verbose", "quiet", "queue", "exchange", "url-file"]
    let offeredNames = options.filter { !omittedNames.contains($0.longName) }.flatMap(\.names)
    try expect(Self.offers("\(line)-u amqp://a -vq mail --"), equals: offeredNames)
    let text = Self.text(for: [name ?? "-v", "-"])
    #expect(text.contains("--url-file\tRead the URL from the first line of <file>\n"))
  }
}
