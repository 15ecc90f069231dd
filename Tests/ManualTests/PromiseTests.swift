import Foundation
import TestSupport
import Testing

/// Compares Tests/Promises.md with the promises of README.md, and with the tests that it names.
@Suite(.units) struct PromiseTests {
  private static func text(_ path: String) throws -> String {
    try String(contentsOfFile: "\(TestEnvironment.repository)/\(path)", encoding: .utf8)
  }

  /// The text under a heading of the second level.
  private static func section(_ title: String, of path: String) throws -> String {
    let sections = try text(path).components(separatedBy: "\n## ")
    return try #require(sections.first { $0.hasPrefix("\(title)\n") }, "\(path) has no section '\(title)'")
  }

  /// The source of the file that declares a suite; nil if there is no such suite.
  private static func source(ofSuite name: Substring, below folder: String = "") throws -> String? {
    let directory = "\(TestEnvironment.repository)/Tests"
    let paths = try FileManager.default.subpathsOfDirectory(atPath: directory)
    let sources = try paths.filter { $0.hasPrefix(folder) && $0.hasSuffix("/\(name).swift") }.map {
      try text("Tests/\($0)")
    }
    return sources.first { $0.contains("struct \(name)") || $0.contains("class \(name)") }
  }

  @Test func `each promise of the README has a heading with tests that exist, and one is in make test`()
    throws
  {
    let promises = try Self.section("What you can rely on", of: "README.md")
      .matches(of: #/\n- \*\*([^*]+?)\.?\*\*/#).map { String($0.1) }
    let proofs = try Self.text("Tests/Promises.md")
      .components(separatedBy: "\n## ").dropFirst().map { $0.components(separatedBy: "\n") }
    try #require(!promises.isEmpty)
    #expect(proofs.map { $0[0] } == promises)
    for proof in proofs {
      let items = proof.filter { $0.hasPrefix("- ") }
      #expect(!items.isEmpty, "'\(proof[0])' names no test")
      var hasQuickTest = false
      for item in items {
        let (_, suite, test) = try #require(item.wholeMatch(of: #/- `(\w+)`: `(.+)`/#), "\(item)").output
        let declaration = test.contains(" ") ? "func `\(test)`(" : "func \(test)("
        let parts = try Self.source(ofSuite: suite)?.components(separatedBy: declaration) ?? []
        try #require(parts.count > 1, "\(suite) has no test \(test)")
        let isSlow = parts[0].components(separatedBy: "@Test").last?.contains(".slow") == true
        if !isSlow, try Self.source(ofSuite: suite, below: "FaultTests") == nil { hasQuickTest = true }
      }
      #expect(hasQuickTest, "'make test' has no test for '\(proof[0])'")
    }
  }

  @Test func `the suites that the page on reliability names exist`() throws {
    let suites = Set(try Self.text("Tests/Reliability.md").matches(of: #/[`=](\w+Tests)\b/#).map { $0.1 })
    try #require(!suites.isEmpty)
    let missing = try suites.filter { try Self.source(ofSuite: $0) == nil }
    #expect(missing == [])
  }
}
