import Foundation
import TestSupport
import Testing

/// Compares generated files with their sources; RECORD=1 updates them.
@Suite(.units) struct GeneratedFileTests {
  /// All files are checked in one test, because parallel tests could write a page while others read it.
  @Test func `generated files have what their sources say`() throws {
    for generated in GeneratedFile.all {
      let file = URL(filePath: "\(TestEnvironment.repository)/\(generated.path)")
      let lines = try String(contentsOf: file, encoding: .utf8).components(separatedBy: "\n")
      let expected = try generated.updated(lines)
      if lines == expected { continue }
      if ProcessInfo.processInfo.environment["RECORD"] == "1" {
        try Data(expected.joined(separator: "\n").utf8).write(to: file, options: .atomic)
      } else {
        Issue.record("\(generated.path) is not what its sources say: make record")
      }
    }
  }
}
