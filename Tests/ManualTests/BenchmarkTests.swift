import TestSupport
import Testing

/// Tests how the benchmark's measurements become the published figures.
@Suite(.live) struct BenchmarkTests {
  /// The rounds' ratios are 1, 0.5 and 0.8, but the ratio of the two medians is 0.5.
  @Test func `a result is the median of the rounds' ratios`() throws {
    let script = """
      from contest import Claim, Contest
      contestants = {"ours": [1, 2, 8].pop, "theirs": [1, 4, 10].pop}
      print(Contest(contestants, [Claim("", "ours", "theirs")], warms_up=False).hold(3)[0]["value"])
      """
    var python = Program("/usr/bin/python3", ["-B", "-c", script])
    python.environment["PYTHONPATH"] = "\(TestEnvironment.repository)/Tests/Benchmarks"
    try expect(python.succeed().output, equals: "0.8\n")
  }

  @Test(
    .units,
    arguments: [
      ([1.01, 1.2], false, ["1.10×", "1.01–1.20", "ahead"]),
      ([0.99, 1.2], false, ["1.10×", "0.99–1.20", "level"]),
      ([1.0, 1.2], false, ["1.10×", "1.00–1.20", "level"]),
      ([1.01, 1.2], true, ["0.91×", "0.83–0.99", "**behind**"]),
      ([0.99, 1.2], true, ["0.91×", "0.83–1.01", "level"]),
    ])
  func `workq is ahead or behind only if both quartiles are on that side of 1`(
    quartiles: [Double], isOfTimes: Bool, cells: [String]
  ) {
    #expect(RelativeSpeed(ratio: 1.1, quartiles: quartiles, isOfTimes: isOfTimes).cells == cells)
  }
}
