import Foundation
import Testing

/// Counts the issues of the current test case, and suppresses all but the first ten.
public final class IssueCount: Sendable {
  @TaskLocal static var current: IssueCount?
  /// The maximum number of reported issues, because one bug usually fails thousands of generated cases in the same way.
  public static let most = 10
  /// Whether the current test case has reached the maximum number of issues.
  public static var isReached: Bool { (current?.count.value ?? 0) >= most }

  static let limit = IssueHandlingTrait.filterIssues { _ in (current?.count.add() ?? 0) <= most }
  private let count = Counter()

  private final class Counter: @unchecked Sendable {
    private let lock = NSLock()
    private var number = 0
    var value: Int { lock.withLock { number } }
    func add() -> Int {
      lock.withLock {
        number += 1
        return number
      }
    }
  }
}
