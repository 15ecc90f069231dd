import Foundation
import TestSupport
import Testing

/// Plays stories in which the program runs with a simulated broker, network and clock; see Tests/Simulation.
@Suite(.live, .disabled(if: TestEnvironment.isSanitized, "a sanitizer replaces system calls, too"))
struct SimulationTests {
  private static let directory = "\(TestEnvironment.repository)/Tests/Simulation/Stories"

  /// Runs the simulator on the debug build of the program.
  private func simulate(_ arguments: [String]) throws -> Program.Result {
    try Program("\(TestEnvironment.build)/simulate", arguments).run()
  }

  private static let stories =
    (try? FileManager.default.contentsOfDirectory(atPath: directory).sorted()) ?? []

  /// Each stored story reproduces a bug that was fixed.
  ///
  /// Each story is a separate test case, so that it ends within the time limit on a busy machine.
  @Test(arguments: stories) func `all is well in a story that is kept`(name: String) throws {
    let result = try simulate(["stories", "\(Self.directory)/\(name)"])
    #expect(result.output == "")
    #expect(result.status == 0)
  }

  /// `make test-all` plays 200 more random stories.
  ///
  /// If a seed fails, `make simulate SEED=N` prints its story, and `SHORTEN=N` finds a shorter story to store.
  @Test(arguments: [1, 6, 11, 16]) func `all is well in random stories`(first: Int) throws {
    let result = try simulate(["seeds", "\(first)", "\(first + 4)"])
    #expect(result.output == "5 stories, 0 wrong\n")
  }
}
