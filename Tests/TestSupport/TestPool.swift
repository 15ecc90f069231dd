import Foundation
import Testing

/// A trait that decides which other tests may run at the same time as a test, and how long the test may take.
///
/// Tests run on dedicated threads, because they compute, or block while they wait for programs. Swift's cooperative
/// pool has only one thread per core, so a few such tests would hold up all others.
public struct TestPool: SuiteTrait, TestTrait, TestScoping {
  /// Makes the trait apply to each test of a suite, so that each test case gets its own scope.
  public let isRecursive = true
  private let turn: Turns.Kind
  /// The time limit of a test case, in seconds.
  private let limit: Double

  fileprivate init(_ turn: Turns.Kind, limit: Double) {
    self.turn = turn
    self.limit = limit
  }

  /// Skips a test that needs a broker if there is none, and a test that is not among those of this run.
  public func prepare(for test: Test) async throws {
    let isSlow = test.traits.contains { $0 is SlowTest }
    let isChosen = test.isSuite || isSlow == (TestEnvironment.runsSlowTests ?? isSlow)
    try await ConditionTrait.enabled(if: isChosen, "another target runs it").prepare(for: test)
    let isLive = turn == .live || ["LiveTests", "FaultTests"].contains(test.sourceLocation.moduleName)
    guard isLive && turn != .units else { return }
    try await ConditionTrait.enabled(if: TestEnvironment.hasBroker, "'make test' runs it, with a broker")
      .prepare(for: test)
    let isNeeded =
      test.isSuite || !TestEnvironment.runsOnlyVersionTests
      || test.traits.contains { $0 is VersionDependence }
    try await ConditionTrait.enabled(if: isNeeded, "RabbitMQ's version does not matter").prepare(for: test)
  }

  public func provideScope(
    for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
  ) async throws {
    // A pool on the test itself overrides the pool of its suite.
    let pools = test.traits.compactMap { $0 as? TestPool }
    guard pools.last?.turn == turn else { return try await function() }
    let urgency = test.traits.compactMap { ($0 as? LongTest)?.urgency }.max() ?? 0
    @Sendable func run(_ turn: Turns.Kind) async throws {
      await Turns.shared.take(turn, urgency: urgency)
      defer { Turns.shared.end(turn) }
      let watchdog = Watchdog(test, limit: limit)
      defer { watchdog.end() }
      let lease = DisposableBroker.Lease()
      defer { lease.end() }
      try await IssueCount.$current.withValue(IssueCount()) {
        try await IssueCount.limit.provideScope(for: test, testCase: testCase) {
          try await DisposableBroker.Lease.$current.withValue(lease) {
            try await withTaskExecutorPreference(ThreadPool.shared) { try await function() }
          }
        }
      }
    }
    guard turn == .live, let retries = SecondTry.directory else { return try await run(turn) }
    let first = SecondTry(test, testCase)
    try await first.note(isFinal: false) { try await run(.live) }
    guard first.hasFailed else { return }
    let second = SecondTry(test, testCase)
    defer { second.write(after: first, to: retries) }
    try await second.note(isFinal: true) { try await run(.alone) }
  }
}

extension Trait where Self == TestPool {
  /// The pool for suites that start no program.
  public static var units: Self { TestPool(.units, limit: 300) }
  /// The pool for stories of the simulation, which use the processors while `.live` tests wait.
  public static var simulated: Self { TestPool(.simulated, limit: 1800) }
  /// The pool for suites that start programs, in which three or four tests per core run at the same time.
  public static var live: Self { TestPool(.live, limit: 1800) }
  /// The pool for tests that would fail while others are running; they run one at a time, after all other tests.
  ///
  /// It is for tests that must get processor time within seconds, and for tests without a broker that lock files or
  /// start programs. Between its fork and the end of its exec, a child has all files of the test process open, and so
  /// holds their locks.
  public static var alone: Self { TestPool(.alone, limit: 900) }
}
