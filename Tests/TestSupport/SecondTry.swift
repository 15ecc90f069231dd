import Foundation
import Testing

/// The issues of one run of a live test.
///
/// A live test that fails while other tests are running is run once more, alone. The issues of both runs are written to
/// a report.
final class SecondTry: Sendable {
  /// The directory for the reports, which `Tests/Scripts/run` sets; nil if a failed test must not be run again.
  static let directory = ProcessInfo.processInfo.environment["WORKQ_TEST_RETRIES"]

  private let test: Test
  private let testCase: Test.Case?
  private let lock = NSLock()
  /// The descriptions of the failures; guarded by `lock`.
  nonisolated(unsafe) private var issues: [String] = []

  init(_ test: Test, _ testCase: Test.Case?) {
    self.test = test
    self.testCase = testCase
  }

  var hasFailed: Bool { lock.withLock { !issues.isEmpty } }

  /// Runs the test and collects its issues, which fail the test only if `isFinal` is true.
  func note(isFinal: Bool, _ run: @Sendable () async throws -> Void) async throws {
    let handler = IssueHandlingTrait.compactMapIssues { [self] issue in
      if issue.isFailure { add("\(issue.sourceLocation.map { "\($0): " } ?? "")\(issue)") }
      return isFinal ? issue : nil
    }
    do {
      try await handler.provideScope(for: test, testCase: testCase, performing: run)
    } catch {
      add("\(error)")
      if isFinal { throw error }
    }
  }

  /// Writes a report with the issues of the first run and of this second run.
  func write(after first: SecondTry, to directory: String) {
    let name = test.displayName ?? test.name
    let result = hasFailed ? "failed again, alone:" : "passed alone"
    let lines = [name, "failed beside others:"] + first.said + [result] + said
    let file = URL(filePath: directory).appending(path: "\(UUID().uuidString).txt")
    do {
      try Data(lines.map { "\($0)\n" }.joined().utf8).write(to: file)
    } catch {
      Issue.record(error, "what a test said at its first try is lost")
    }
  }

  private var said: [String] { lock.withLock { issues } }
  private func add(_ issue: String) { lock.withLock { issues.append(issue) } }
}
