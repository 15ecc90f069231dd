import Foundation
import TestSupport
import Testing

@testable import workq

/// Compares the texts of `--help` and `-h` with the committed files, which `make record` updates.
@Suite(.units) struct HelpTests {
  private static let directory = "\(TestEnvironment.repository)/Tests/CommandTests/Help"

  /// The current help texts, by the names of their files without ".txt".
  private static let texts: [String: String] = {
    var texts: [String: String] = [:]
    for subcommand in [nil] + Subcommand.all.map(Optional.some) {
      let name = "workq" + (subcommand.map { "-\($0.name)" } ?? "")
      texts[name] = Help.text(for: subcommand, isShort: false) + "\n"
      texts["\(name)-h"] = Help.text(for: subcommand, isShort: true) + "\n"
    }
    return texts
  }()

  @Test func `the help leads to the tutorial, and shows its dots and its prefetch`() throws {
    guard case .print(let tutorial) = try Invocation.parse(["help", "tutorial"]) else {
      Issue.record("'help tutorial' prints no text")
      return
    }
    #expect(tutorial.contains("README.md"))
    for example in tutorial.split(separator: "\n") where example.hasPrefix("$ workq ") {
      let words = example.split(separator: "  ")[0].split(separator: " ").dropFirst(2)
      _ = try CommandLines.settings(words.map { String($0) })
    }
    for part in ["per dot", "--prefetch"] { #expect(Self.texts["workq-work-h"]?.contains(part) == true) }
  }

  @Test func `the help of the program and every subcommand is the committed text`() throws {
    for (name, text) in Self.texts {
      let file = URL(filePath: "\(Self.directory)/\(name).txt")
      if ProcessInfo.processInfo.environment["RECORD"] == "1" {
        try Data(text.utf8).write(to: file, options: .atomic)
      }
      let committed = try? String(contentsOf: file, encoding: .utf8)
      #expect(text == committed, "this has changed; if it is as it should be: make record")
      for line in text.split(separator: "\n") { #expect(line.count <= 80, "\(name): \(line)") }
      if name.hasSuffix("-h") { #expect(text.count { $0 == "\n" } <= 40, "\(name)") }
    }
    let files = try FileManager.default.contentsOfDirectory(atPath: Self.directory)
    #expect(Set(files) == Set(Self.texts.keys.map { "\($0).txt" }), "a subcommand has gone, its help has not")
  }
}
