import Foundation
import TestSupport
import Testing

/// Plays stories in which the program runs with a simulated broker, network and clock; see Tests/Simulation.
@Suite(.simulated, .disabled(if: TestEnvironment.isSanitized, "a sanitizer replaces system calls, too"))
struct SimulationTests {
  private static let directory = "\(TestEnvironment.repository)/Tests/Simulation/Stories"

  private static let stories = TestEnvironment.fileNames(in: directory)

  /// Each stored story reproduces a bug that was fixed, or a false alarm of a rule.
  ///
  /// Each story is a separate test case, so that it has its own limit of processor time.
  @Test(.slow, arguments: stories) func `a saved story breaks no rule`(name: String) throws {
    try play(name)
  }

  /// If one of these stories passes, move it to `Stories`, and remove its line from "Limits" in the README.
  @Test(
    .slow,
    arguments: [
      ("alarm-at-delivery-limit", "is lost"),
      ("copies-arrive-while-closing", "repetitions are explained"),
      ("drain-misses-requested-delay", "leaves a retry"),
      ("forgotten-consumer-holds-batch", "has missed a completion"),
      ("late-copy-of-running-task", "are 2 instead of 1"),
      ("move-to-leaderless-queue", "tasks are moved"),
      ("overlapping-pauses", "starts a task while"),
      ("retry-returns-after-deletion", "runs twice"),
      ("two-consumers-after-deletion", "ends with 75"),
      ("wait-misses-requested-delay", "is ready in"),
      ("worker-masks-own-cut-consumer", "is held by"),
    ])
  func `a known limit still breaks its rule`(name: String, violation: String) throws {
    let path = "\(TestEnvironment.repository)/Tests/Simulation/Limits/\(name).story"
    let result = try runSimulator(["stories", path])
    #expect(result.status == 1)
    #expect(result.output.contains(violation))
  }

  @Test func `long tasks start once through outages`() throws { try play("claimed-through-outages.story") }

  /// These stories test `DeliveryLimitGuard`.
  @Test(arguments: ["under-cron", "with-sent-copies"])
  func `a worker stays while an alarm blocks the copy of a task near the delivery limit`(name: String) throws
  {
    try play("blocked-copy-\(name).story")
  }

  private func play(_ name: String) throws {
    let result = try runSimulator(["stories", "\(Self.directory)/\(name)"])
    #expect(result.output == "")
    #expect(result.status == 0)
  }

  /// `make test-all` plays 215 more random stories.
  ///
  /// If a seed fails, `make simulate SEED=N` prints its story, and `SHORTEN=N` finds a shorter story to store.
  @Test func `random stories break no rule`() throws { try playFiveSeeds(from: 1) }

  @Test(.slow, arguments: [6, 11, 16]) func `further random stories break no rule`(first: Int) throws {
    try playFiveSeeds(from: first)
  }

  private func playFiveSeeds(from first: Int) throws {
    let result = try runSimulator(["seeds", "\(first)", "\(first + 4)"])
    #expect(result.output == "5 stories, 0 wrong\n")
  }

  @Test(.slow) func `a simulation without end fails at its limit of processor time`() throws {
    let failure = #expect(throws: Program.Failed.self) {
      try runSimulator(["seeds", "1", "1000000000", "a text that no story has"], processorSeconds: 2)
    }
    #expect(failure?.description.contains("2 s of processor time") == true)
  }
}
