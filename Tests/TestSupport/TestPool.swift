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
      let watch = Watch(test, limit: limit)
      defer { watch.end() }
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

/// Counts the issues of the current test case, and suppresses all but the first ten.
public final class IssueCount: Sendable {
  @TaskLocal static var current: IssueCount?
  /// The maximum number of reported issues, because one bug usually fails thousands of generated cases in the same way.
  public static let most = 10
  /// Whether the current test case has reached the maximum number of issues.
  public static var isReached: Bool { (current?.count.value ?? 0) >= most }

  fileprivate static let limit = IssueHandlingTrait.filterIssues { _ in (current?.count.add() ?? 0) <= most }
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

/// A watchdog that ends the whole test run if a test case exceeds its time limit, and that logs each case's duration.
private final class Watch: @unchecked Sendable {
  /// The log, with a line of tab-separated values for each test case: start time, duration in seconds, suite and name.
  private static let times = ProcessInfo.processInfo.environment["WORKQ_TEST_TIMES"].map {
    FileHandle(fileDescriptor: open($0, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644))
  }
  private let name: String
  private let suite: String
  private let limit: Double
  private let lock = NSLock()
  /// Whether the test case is still running; guarded by `lock`.
  private var isRunning = true
  private let start = DispatchTime.now()
  private let time = Date()
  private var seconds: Double {
    Double(DispatchTime.now().uptimeNanoseconds - start.uptimeNanoseconds) / 1_000_000_000
  }

  init(_ test: Test, limit: Double) {
    let place = test.sourceLocation
    name = test.displayName ?? test.name
    suite = "\(place.moduleName)/\(place.fileName.dropLast(".swift".count))"
    self.limit = limit
    DispatchQueue.global().asyncAfter(deadline: start + limit) { [self] in
      guard lock.withLock({ isRunning }) else { return }
      let line = "the test '\(name)' has not ended within \(Int(limit)) s: the run is ended\n"
      FileHandle.standardError.write(Data(line.utf8))
      _exit(70)
    }
  }

  func end() {
    lock.withLock { isRunning = false }
    let values = [
      String(format: "%.2f", time.timeIntervalSince1970), String(format: "%.2f", seconds), suite, name,
    ]
    let line = values.map { $0.replacing("\n", with: " ") }.joined(separator: "\t") + "\n"
    Self.times?.write(Data(line.utf8))
  }
}

/// A task executor whose threads only run tests, and block while they are idle.
private final class ThreadPool: TaskExecutor {
  static let shared = ThreadPool(width: Turns.widths.values.reduce(0, +))

  private let condition = NSCondition()
  /// The jobs that wait for a thread; guarded by the lock of `condition`.
  nonisolated(unsafe) private var jobs: [UnownedJob] = []

  init(width: Int) {
    for _ in 0..<width { Thread.detachNewThread { self.serve() } }
  }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    condition.withLock { jobs.append(job) }
    condition.signal()
  }

  private func serve() {
    while true {
      let job = condition.withLock {
        while jobs.isEmpty { condition.wait() }
        return jobs.removeFirst()
      }
      job.runSynchronously(on: asUnownedTaskExecutor())
    }
  }
}
