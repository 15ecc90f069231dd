import Foundation
import Testing

/// Where a suite's tests run: beside which others, and for how long at most.
///
/// Tests compute, or block while they wait for programs. On Swift's shared threads, of which there is one per core, two of
/// them would hold up all others; so they have threads of their own.
public struct TestPool: SuiteTrait, TestTrait, TestScoping {
  /// Each test case gets a scope of its own.
  public let isRecursive = true
  private let turn: Turns.Kind
  /// In seconds.
  private let limit: Double

  fileprivate init(_ turn: Turns.Kind, limit: Double) {
    self.turn = turn
    self.limit = limit
  }

  /// Skips what needs a broker when there is none.
  public func prepare(for test: Test) async throws {
    let isLive = turn == .live || ["LiveTests", "FaultTests"].contains(test.sourceLocation.moduleName)
    guard isLive && turn != .units else { return }
    try await ConditionTrait.enabled(if: TestEnvironment.hasBroker, "'make test' runs it, with a broker")
      .prepare(for: test)
    let isNeeded =
      test.isSuite
      || TestEnvironment.repetition.map { version in
        test.traits.contains { ($0 as? VersionDependence)?.versions.contains(version) == true }
      } ?? true
    try await ConditionTrait.enabled(if: isNeeded, "RabbitMQ's version does not matter").prepare(for: test)
  }

  public func provideScope(
    for test: Test, testCase: Test.Case?, performing function: @Sendable () async throws -> Void
  ) async throws {
    // A test's own pool counts, not that of its suite.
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
  /// For suites that start no program.
  public static var units: Self { TestPool(.units, limit: 300) }
  /// For suites that start programs: three tests per core run beside each other.
  public static var live: Self { TestPool(.live, limit: 1800) }
  /// For tests that would fail beside others: one at a time, after the others.
  ///
  /// These are tests that need a real second within some seconds, and those without a broker that lock files or
  /// start programs: between its fork and the end of its exec, a program has every file of ours open, and with it
  /// the lock.
  public static var alone: Self { TestPool(.alone, limit: 900) }
}

/// Marks tests that would still run when all others have ended, if they did not start early.
public struct LongTest: SuiteTrait, TestTrait {
  public let isRecursive = true
  let urgency: Int
}

/// Marks tests whose result may depend on the version of RabbitMQ.
public struct VersionDependence: SuiteTrait, TestTrait {
  public let isRecursive = true
  /// Those on which it runs besides the one on which all tests run.
  let versions: [String]
}

extension Trait where Self == LongTest {
  /// For tests that wait for half a minute or more: they start before all others.
  public static var long: Self { LongTest(urgency: 1) }
  /// For suites whose tests run one after the other: they take the time of all, so they start before the long ones.
  public static var longInAll: Self { LongTest(urgency: 2) }
}

extension Trait where Self == VersionDependence {
  /// For tests whose result may depend on the version of RabbitMQ: `make test-all` runs them on three versions.
  public static var everyVersion: Self { VersionDependence(versions: ["4.0", "4.3"]) }
  /// For tests that restart brokers or clusters, which takes long: 4.0 keeps what it knows as 3.10 does, 4.3 does not.
  public static var oldestAndNewest: Self { VersionDependence(versions: ["4.3"]) }
}

/// How many issues the present test case has; the first ten are reported.
public final class IssueCount: Sendable {
  @TaskLocal static var current: IssueCount?
  /// A fault in a model of thousands of cases is the same one each time.
  public static let most = 10
  /// Whether the present test case has failed often enough.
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

/// Ends the whole run when a test case does not end, and notes how long each took.
private final class Watch: @unchecked Sendable {
  /// Where the times go, a line for each case: when it started, its seconds, suite and name, with tabs between them.
  private static let times = ProcessInfo.processInfo.environment["WORKQ_TEST_TIMES"].map {
    FileHandle(fileDescriptor: open($0, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644))
  }
  private let name: String
  private let suite: String
  private let limit: Double
  private let lock = NSLock()
  /// Touched only with the lock held.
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

/// A few threads that do nothing but run tests; idle ones cost nothing.
private final class ThreadPool: TaskExecutor {
  static let shared = ThreadPool(width: Turns.widths.values.reduce(0, +))

  private let condition = NSCondition()
  /// Touched only with the condition's lock held.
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
