import Foundation

/// The scheduler that decides which tests run at the same time.
final class Turns: @unchecked Sendable {
  enum Kind { case units, simulated, live, alone }

  static let shared = Turns()
  /// The maximum number of concurrent tests of each kind.
  ///
  /// `.units` and `.simulated` tests only compute, so one of each runs per processor. `.live` tests mostly block, so more
  /// of them can run. In a repetition on another version, many of them hold their turn while they wait for a
  /// `DisposableBroker`.
  static let widths: [Kind: Int] = {
    let processors = ProcessInfo.processInfo.activeProcessorCount
    let liveWidth = (TestEnvironment.runsOnlyVersionTests ? 4 : 3) * processors
    return [
      .units: processors, .simulated: processors, .live: TestEnvironment.count("PLACES", liveWidth),
      .alone: 1,
    ]
  }()

  private let lock = NSLock()
  // `lock` guards all the following properties.
  /// The tests that wait for their turn, with one list for each urgency, so that thousands of tests need no search.
  private var waiting: [Kind: [[CheckedContinuation<Void, Never>]]] = [:]
  private var running: [Kind: Int] = [:]
  /// A counter that changes whenever a test arrives or ends.
  private var age = 0
  /// Whether the `.alone` tests have begun to run.
  private var isLate = false

  /// Waits until a test of this kind may run; `urgency` is 0 to 2, and higher values go first.
  func take(_ kind: Kind, urgency: Int) async {
    await withCheckedContinuation { continuation in
      lock.withLock {
        waiting[kind, default: [[], [], []]][urgency].append(continuation)
        startNext()
      }
    }
  }

  /// Ends a test's turn, and starts the next tests.
  func end(_ kind: Kind) {
    lock.withLock {
      running[kind, default: 0] -= 1
      startNext()
    }
  }

  private func startNext() {
    age += 1
    guard running[.alone, default: 0] == 0 else { return }
    while start(.units) || start(.simulated) || start(.live) {}
    guard running.values.allSatisfy({ $0 == 0 }) else { return }
    if isLate && start(.alone) { return }
    // Start the first `.alone` test only after half a second in which no test has arrived or ended, because it may have
    // arrived before the first test of the other kinds.
    let age = age
    DispatchQueue.global().asyncAfter(deadline: .now() + 0.5) { [self] in
      lock.withLock { if age == self.age { isLate = start(.alone) } }
    }
  }

  /// Starts the most urgent waiting test of this kind if there is room, and returns whether it started a test.
  private func start(_ kind: Kind) -> Bool {
    guard running[kind, default: 0] < Self.widths[kind] ?? 1,
      let urgency = waiting[kind]?.lastIndex(where: { !$0.isEmpty }),
      let test = waiting[kind]?[urgency].removeFirst()
    else { return false }
    running[kind, default: 0] += 1
    test.resume()
    return true
  }
}
