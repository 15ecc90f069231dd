import CSimulation
import Glibc

/// Plays stories on one simulated machine, and shortens the stories that break a rule.
struct StoryRunner {
  /// The real time after which `shorten` starts no further pass, because a story with a busy loop plays slowly.
  private static let maxShorteningSeconds = 30.0
  /// The number of characters of a violation that identify its kind.
  private static let kindLength = 40

  private let machine: OpaquePointer
  /// The directory in which the programs keep their files.
  private let directory: String

  /// Starts `workq` from the path `program` with the preloaded `library`, and warms it up with a simple story.
  init(program: String, library: String) throws(StoryError) {
    // The directory is beside the library, so that a simulator that is killed leaves nothing elsewhere.
    directory = "\(library).\(getpid())"
    guard mkdir(directory, 0o700) == 0 || errno == EEXIST else {
      throw StoryError("cannot create \(directory)")
    }
    guard let machine = machine_create(program, library) else {
      rmdir(directory)
      throw StoryError("cannot simulate '\(program)': \(String(cString: strerror(errno)))")
    }
    self.machine = machine
    // This worker must succeed, because any other exit code ends the process from which all programs are forked.
    let story = try Story(
      text: """
        RabbitMQ 4.0.5
        0 queue q quorum
        0 tasks 0-3 for q: 0.1 fails=1
        0 run worker: workq work -q q --drain --wait-for-retries -- true
        """)
    machine_warm_up(machine)
    let violations = play(story).world.violations
    guard violations.isEmpty else { throw StoryError("nothing works: \(violations[0])") }
  }

  func shutDown() {
    machine_clear_directory(directory)
    rmdir(directory)
    machine_destroy(machine)
  }

  /// Plays the stories of seeds up to `last` or until the real time `end`, and prints the first violation of each.
  ///
  /// With `shortens`, the first violation of each kind is followed by a shortened story that shows it. With `text`, the
  /// stories that do not contain it are skipped.
  ///
  /// - Returns: Whether no story had a violation.
  func play(
    _ seeds: PartialRangeFrom<UInt64>, until end: Double, last: UInt64 = .max, containing text: String? = nil,
    shortens: Bool = true
  )
    -> Bool
  {
    var storyCount = 0
    var failureCount = 0
    var shortenedKinds: Set<String> = []
    for seed in seeds {
      guard seed <= last, machine_real_time() < end else { break }
      let story = RandomStory.story(seed)
      if let text, !story.description.contains(text) { continue }
      storyCount += 1
      guard let violation = play(story).world.violations.first else { continue }
      failureCount += 1
      print("seed \(seed): \(violation)")
      let kind = Self.kind(of: violation)
      if shortens, !shortenedKinds.contains(kind) {
        shortenedKinds.insert(kind)
        print(shorten(story, keeping: kind).description, "\n")
      }
      fflush(nil)
    }
    print("\(storyCount) stories, \(failureCount) wrong")
    return failureCount == 0
  }

  /// Parses the last line that `play(_:until:last:containing:shortens:)` prints; returns nil for any other line.
  static func counts(in line: String) -> (stories: Int, failures: Int)? {
    guard let match = line.wholeMatch(of: #/(\d+) stories, (\d+) wrong\s*/#), let stories = Int(match.1),
      let failures = Int(match.2)
    else { return nil }
    return (stories, failures)
  }

  /// Plays one story, and returns its player, whose world has the violations.
  func play(
    _ story: Story, printLine: ((String) -> Void)? = nil, beforeCleanUp: @escaping (Player) -> Void = { _ in }
  ) -> Player {
    let player = Player(story, on: machine, in: directory, printLine: printLine)
    player.beforeCleanUp = beforeCleanUp
    player.play()
    return player
  }

  /// Returns a text that is equal for violations that probably have the same cause.
  private static func kind(of violation: String) -> String {
    String(violation.filter { !$0.isNumber }.prefix(kindLength))
  }

  /// Removes events, options and tasks from a story as long as its first violation stays of the same kind.
  private func shorten(_ original: Story, keeping kind: String) -> Story {
    var story = original
    var isShorter = true
    func tryCandidate(_ candidate: Story) {
      let violation = play(candidate).world.violations.first
      guard let violation, Self.kind(of: violation) == kind else { return }
      story = candidate
      isShorter = true
    }
    let end = machine_real_time() + Self.maxShorteningSeconds
    while isShorter, machine_real_time() < end {
      isShorter = false
      for index in story.events.indices.reversed() {
        var candidate = story
        candidate.events.remove(at: index)
        tryCandidate(candidate)
      }
      for index in story.events.indices {
        for action in story.events[index].action.simplifications {
          var candidate = story
          candidate.events[index].action = action
          tryCandidate(candidate)
        }
      }
    }
    return story
  }
}

extension Story.Action {
  /// The variants of this action that lack one option or half of the tasks.
  fileprivate var simplifications: [Story.Action] {
    switch self {
    case .run(let name, let isService, let arguments, let input):
      let end = arguments.firstIndex(of: "--") ?? arguments.count
      // Without --lines, the input would be one task, and the checks would still count each line as a task.
      let options = (1..<max(1, end)).filter { arguments[$0].hasPrefix("-") && arguments[$0] != "--lines" }
      return options.reversed().map { start in
        var shorter = arguments
        let next = (start + 1..<end).first { arguments[$0].hasPrefix("-") } ?? end
        shorter.removeSubrange(start..<next)
        return .run(name, isService: isService, arguments: shorter, input: input)
      }
    case .tasks(var tasks, let queue) where tasks.first < tasks.last:
      tasks.last = (tasks.first + tasks.last) / 2
      return [.tasks(tasks, queue: queue)]
    default: return []
    }
  }
}
