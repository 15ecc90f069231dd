import Foundation
import TestSupport
import Testing

@testable import workq

/// A file that is generated from the sources, as a whole or in part.
struct GeneratedFile: Sendable {
  /// The file's path in the repository.
  let path: String
  /// Computes the lines that the file should have from its current lines.
  let updated: @Sendable ([String]) throws -> [String]

  static let all = ManualPage.all.map { page($0.name) } + [figures, speed, benchmarks]

  /// Returns a man page, whose generated parts are the program's version and the texts from the option tables.
  private static func page(_ name: String) -> GeneratedFile {
    GeneratedFile(path: "man/\(name)") { lines in
      let generated = GeneratedPage.all.first { "\($0.name).1" == name }
      let updated =
        try name == "workq-queues.7" ? queueOptions(in: lines) : generated?.lines(from: lines) ?? lines
      return updated.map { $0.hasPrefix(".Os ") ? ".Os workq \(Version.current)" : $0 }
    }
  }

  /// workq-queues(7) describes the options that name other queues.
  private static func queueOptions(in lines: [String]) throws -> [String] {
    let section = OptionSection(QueueFamilySettings.optionGroup)
    return try #require(section.inserted(into: lines), "workq-queues.7 has no marks for its options")
  }

  /// README.md, which quotes figures from the last complete run of `make bench`.
  private static let figures = GeneratedFile(path: "README.md") { lines in
    try BenchmarkFigures.last().inserted(into: lines.joined(separator: "\n")).components(separatedBy: "\n")
  }

  /// The page for users, which has some rows of the last complete run of `make bench`.
  private static let speed = results(in: "docs/speed.md") { try $0.tablesForUsers() }

  /// The benchmarks page, which has all rows of that run.
  private static let benchmarks = results(in: "Tests/Benchmarks/README.md") { try $0.table() }

  /// Returns a page that has a table of results between two marks.
  private static func results(
    in path: String, table: @escaping @Sendable (BenchmarkFigures) throws -> [String]
  ) -> GeneratedFile {
    GeneratedFile(path: path) { lines in
      let start = try #require(lines.firstIndex { $0.hasPrefix("<!-- results:") })
      let end = try #require(lines.firstIndex(of: "<!-- results end -->"))
      return try Array(lines[...start]) + table(.last()) + [""] + lines[end...]
    }
  }
}
