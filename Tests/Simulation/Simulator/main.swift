import CSimulation
import Glibc

/// The command line of the simulator, which plays stories with the `workq` in its own directory.
///
///     simulate SECONDS               plays random stories on all processors
///     simulate for SECONDS N         plays random stories from seed N on, as one process of the above
///     simulate seeds N M             plays the stories of the seeds from N to M
///     simulate seeds N M TEXT        plays only those of them that contain a text, such as "workq wait"
///     simulate seed N                prints the story of a seed, and its trace
///     simulate shorten N             prints a shortened story that has the same violation as the story of a seed
///     simulate tell FILE             prints the story in a file, and its trace
///     simulate stories FILE...       plays the stories in files, each with several seeds
///     simulate outcome VERSION FILE  prints the `Outcome` of a story with this version of RabbitMQ
///
/// The exit code is 1 if a story had a violation, and 2 if the simulator could not play.
enum Simulation {
  /// A saved story is played with this many seeds, because its bug may show only with some of them.
  private static let seedsPerStory = 4

  private static var words: [String] { Array(CommandLine.arguments.dropFirst()) }
  private static var ownPath: String { realpath("/proc/self/exe", nil).map { String(cString: $0) } ?? "" }

  /// Runs the command, and returns whether no story had a violation.
  static func run() throws(StoryError) -> Bool {
    let numbers = words.dropFirst().compactMap { UInt64($0) }
    if words.count == 1, let seconds = Double(words[0]) {
      return try ParallelSearch.play(ownPath, for: seconds)
    }
    let directory = String(ownPath[..<(ownPath.lastIndex(of: "/") ?? ownPath.startIndex)])
    let runner = try StoryRunner(program: "\(directory)/workq", library: "\(directory)/libSimulatedCalls.so")
    defer { runner.shutDown() }
    switch (words.first, numbers.count) {
    case ("for", 2): return runner.play(numbers[1]..., until: machine_real_time() + Double(numbers[0]))
    case ("seeds", 2):
      let text = words.dropFirst(3).first
      return runner.play(numbers[0]..., until: .infinity, last: numbers[1], containing: text, shortens: false)
    case ("seed", 1): return trace(RandomStory.story(numbers[0]), with: runner)
    case ("shorten", 1): return runner.play(numbers[0]..., until: .infinity, last: numbers[0])
    case ("tell", _) where words.count == 2: return trace(try story(in: words[1]), with: runner)
    case ("stories", _):
      var hasPassed = true
      for path in words.dropFirst() {
        var story = try story(in: path)
        for _ in 0..<seedsPerStory {
          let violations = runner.play(story).world.violations
          for violation in violations { print("\(path), seed \(story.seed): \(violation)") }
          if !violations.isEmpty { hasPassed = false }
          story.seed += 1
        }
      }
      return hasPassed
    case ("outcome", _) where words.count == 3:
      var story = try story(in: words[2])
      story.conditions.version = words[1]
      _ = runner.play(story, beforeCleanUp: { print(Outcome.collect(from: $0).description) })
      return true
    default: throw StoryError("see the beginning of Tests/Simulation/Simulator/main.swift")
    }
  }

  private static func story(in path: String) throws(StoryError) -> Story {
    guard let text = String(ofFile: path) else { throw StoryError("cannot read \(path)") }
    return try Story(text: text)
  }

  /// Prints a story, its trace and its violations, and returns whether it had no violation.
  private static func trace(_ story: Story, with runner: StoryRunner) -> Bool {
    print(story.description, "\n")
    let violations = runner.play(story, printLine: { print($0) }).world.violations
    print(violations.isEmpty ? "\nAll is well." : "\nWrong:\n\(violations.joined(separator: "\n"))")
    return violations.isEmpty
  }
}

extension String {
  /// Reads the first megabyte of a file; returns nil if the file cannot be opened.
  init?(ofFile path: String) {
    guard let file = fopen(path, "r") else { return nil }
    defer { fclose(file) }
    var text = [UInt8](repeating: 0, count: 1 << 20)
    let size = fread(&text, 1, text.count, file)
    self.init(decoding: text.prefix(size), as: UTF8.self)
  }
}

do throws(StoryError) {
  let hasPassed = try Simulation.run()
  exit(hasPassed ? 0 : 1)
} catch {
  print("simulate: \(error.description)")
  exit(2)
}
