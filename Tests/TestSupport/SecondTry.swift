import Foundation
import Testing

/// A live test that fails beside others runs once more, alone; what it said both times is kept.
final class SecondTry: Sendable {
  /// Where that is written, which `Tests/run` names; nil when a test may not fail at all.
  static let directory = ProcessInfo.processInfo.environment["WORKQ_TEST_RETRIES"]

  private let test: Test
  private let testCase: Test.Case?
  private let lock = NSLock()
  /// Touched only with the lock held.
  nonisolated(unsafe) private var issues: [String] = []

  init(_ test: Test, _ testCase: Test.Case?) {
    self.test = test
    self.testCase = testCase
  }

  var hasFailed: Bool { lock.withLock { !issues.isEmpty } }

  /// Notes the issues of a try; only those of the final one count.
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
