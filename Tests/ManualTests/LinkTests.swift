import Foundation
import TestSupport
import Testing

/// Follows the links between the pages in Markdown.
@Suite(.units) struct LinkTests {
  private static let pages =
    Example.markdown.map(\.name) + [
      "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "Tests/README.md", "Tests/Reliability.md",
      "Tests/Promises.md", "Tests/Benchmarks/README.md", "Tests/Simulation/README.md",
    ]

  /// The anchors that a forge gives the headings of a page.
  private static func anchors(in page: URL) throws -> [String] {
    let lines = try String(contentsOf: page, encoding: .utf8).split(separator: "\n")
    return lines.filter { $0.hasPrefix("#") }.map { line in
      let title = line.drop { $0 == "#" }.dropFirst().lowercased()
      return title.filter { $0.isLetter || $0.isNumber || "_- ".contains($0) }.replacing(" ", with: "-")
    }
  }

  @Test(arguments: pages) func `the files and headings that a page links to exist`(name: String) throws {
    let root = URL(filePath: TestEnvironment.repository).standardizedFileURL
    let page = root.appending(path: name)
    let text = try String(contentsOf: page, encoding: .utf8)
    for link in text.matches(of: #/\]\(([\w.\/-]*)(?:#([\w-]+))?\)/#) {
      let directory = page.deletingLastPathComponent()
      let target = link.1.isEmpty ? page : directory.appending(path: link.1).standardizedFileURL
      // Releases and issues are pages of the forge.
      guard target.path.hasPrefix(root.path) else { continue }
      try #require(FileManager.default.fileExists(atPath: target.path), "\(link.0)")
      guard let anchor = link.2 else { continue }
      let exists = try Self.anchors(in: target).contains(String(anchor))
      #expect(exists, "\(link.0)")
    }
  }
}
