import CSimulation
import Glibc

/// Plays stories in which the real program meets a simulated world: the `workq` beside this program.
///
///     simulate SECONDS         random stories, on all processors
///     simulate seeds N M       those of the seeds from N to M
///     simulate seed N          the story of one seed, told
///     simulate shorten N       the shortest story with the same fault as that of a seed
///     simulate tell FILE       a story from a file, told
///     simulate stories FILE... stories from files, each with several seeds: a fault may need a chance
///     simulate outcome VERSION FILE
///                              how a story ends on this version of RabbitMQ, to be compared with the real one
///
/// The exit code is 1 if something was wrong in a story.
enum Simulation {
  private static var words: [String] { Array(CommandLine.arguments.dropFirst()) }
  private static var ownPath: String { realpath("/proc/self/exe", nil).map { String(cString: $0) } ?? "" }

  /// - Returns: whether all was well.
  static func run() throws(StoryError) -> Bool {
    let numbers = words.dropFirst().compactMap { UInt64($0) }
    if words.count == 1, let seconds = Double(words[0]) {
      return try ParallelSearch.play(ownPath, for: seconds)
    }
    let beside = String(ownPath[..<(ownPath.lastIndex(of: "/") ?? ownPath.startIndex)])
    let runner = try StoryRunner(program: "\(beside)/workq", library: "\(beside)/libSimulatedCalls.so")
    defer { runner.shutDown() }
    switch (words.first, numbers.count) {
    case ("for", 2):  // one processor's part
      return runner.play(numbers[1]..., until: machine_real_time() + Double(numbers[0]))
    case ("seeds", 2): return runner.play(numbers[0]..., until: .infinity, last: numbers[1], shortens: false)
    case ("seed", 1): return trace(RandomStory.story(numbers[0]), runner)
    case ("shorten", 1): return runner.play(numbers[0]..., until: .infinity, last: numbers[0])
    case ("tell", _) where words.count == 2: return trace(try story(in: words[1]), runner)
    case ("stories", _):
      var isWell = true
      for path in words.dropFirst() {
        var story = try story(in: path)
        for _ in 0..<4 {
          let violations = runner.play(story).world.violations
          for violation in violations { print("\(path), seed \(story.seed): \(violation)") }
          isWell = isWell && violations.isEmpty
          story.seed += 1
        }
      }
      return isWell
    case ("outcome", _) where words.count == 3:
      var story = try story(in: words[2])
      story.conditions.version = words[1]
      _ = runner.play(story, beforeCleanUp: { print(Outcome($0).description) })
      return true
    default: throw StoryError("see the beginning of Tests/Simulation/Simulator/main.swift")
    }
  }

  private static func story(in path: String) throws(StoryError) -> Story {
    guard let text = String(ofFile: path) else { throw StoryError("cannot read \(path)") }
    return try Story(text: text)
  }

  private static func trace(_ story: Story, _ runner: StoryRunner) -> Bool {
    print(story.description, "\n")
    let violations = runner.play(story, printLine: { print($0) }).world.violations
    print(violations.isEmpty ? "\nAll is well." : "\nWrong:\n\(violations.joined(separator: "\n"))")
    return violations.isEmpty
  }
}

extension String {
  /// The text of a small file; nil if it cannot be read.
  init?(ofFile path: String) {
    guard let file = fopen(path, "r") else { return nil }
    defer { fclose(file) }
    var text = [UInt8](repeating: 0, count: 1 << 20)
    let size = fread(&text, 1, text.count, file)
    self.init(decoding: text.prefix(size), as: UTF8.self)
  }
}

do throws(StoryError) { exit(try Simulation.run() ? 0 : 1) } catch {
  print("simulate: \(error.description)")
  exit(2)
}
