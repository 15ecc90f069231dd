import Testing

@testable import workq

/// The parts of a man page that come from the option tables: its summary, its first paragraph, and its options.
struct GeneratedPage: Sendable {
  /// The page's name without its section.
  let name: String
  /// The subcommands that the page describes; empty for workq(1).
  let subcommands: [String]

  /// All generated pages; `retry` shares the page of `move`, because it is `move` with the queue names filled in.
  static let all =
    [GeneratedPage(name: "workq", subcommands: [])]
    + Subcommand.names.filter { $0 != "retry" }.map {
      GeneratedPage(name: "workq-\($0)", subcommands: $0 == "move" ? ["move", "retry"] : [$0])
    }

  /// Returns the page's lines with the generated parts updated.
  func lines(from page: [String]) throws -> [String] {
    let tables = subcommands.compactMap(Subcommand.named)
    let summaries = tables.isEmpty ? [Help.programSummary] : tables.map(\.summary)
    let description = tables.first?.description ?? Help.programDescription
    let section = tables.first.map { OptionSection($0, and: tables.dropFirst().first) } ?? OptionSection()
    var lines = try #require(section.inserted(into: page), "\(name) has no marks for its options")
    let title = try #require(lines.firstIndex { $0.hasPrefix(".Nd ") })
    lines[title] = ".Nd \(summaries.map(\.continued).joined(separator: ", or "))"
    let start = try #require(lines.firstIndex(of: ".Sh DESCRIPTION")) + 1
    let end = try #require(lines[start...].firstIndex { $0.firstMatch(of: /^\.(Pp|Bl|Ss|Sh)/) != nil })
    lines.replaceSubrange(start..<end, with: Mdoc.lines(String(description.prefix { $0 != "\n" })))
    guard tables.isEmpty else { return lines }
    let list = try #require(lines.firstIndex(of: ".Bl -tag -width publish -compact")) + 1
    let endOfList = try #require(lines[list...].firstIndex(of: ".El"))
    let items = Subcommand.all.flatMap { [".It Cm \($0.name)", $0.summary.continued] }
    lines.replaceSubrange(list..<endOfList, with: items)
    return lines
  }
}

extension String {
  /// This sentence with a lowercase first letter, so that it can continue another sentence.
  fileprivate var continued: String { prefix(1).lowercased() + dropFirst() }
}
