import CSimulation
import Glibc

/// Plays stories, and looks for the shortest one that shows the same fault.
struct StoryRunner {
  private let machine: OpaquePointer
  /// Where the programs leave files.
  private let directory: String

  /// - Throws: why the program cannot be started.
  init(program: String, library: String) throws(StoryError) {
    // Beside the library, so that one that is killed leaves nothing elsewhere.
    directory = "\(library).\(getpid())"
    guard mkdir(directory, 0o700) == 0 || errno == EEXIST else {
      throw StoryError("cannot create \(directory)")
    }
    guard let machine = machine_create(program, library) else {
      rmdir(directory)
      throw StoryError("cannot simulate '\(program)': \(String(cString: strerror(errno)))")
    }
    self.machine = machine
    let story = try Story(
      text: """
        RabbitMQ 4.0.5
        0 queue q quorum
        0 tasks 0-3 for q: 0.1 fails=1
        0 run worker: workq work -q q --drain -- true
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

  /// Plays the stories of these seeds, and prints what is wrong in them; the first time also the shortest story for it.
  ///
  /// - Returns: whether all was well.
  func play(_ seeds: PartialRangeFrom<UInt64>, until end: Double, last: UInt64 = .max, shortens: Bool = true)
    -> Bool
  {
    var (stories, wrong, found) = (0, 0, Set<String>())
    for seed in seeds {
      guard seed <= last, machine_real_time() < end else { break }
      let story = RandomStory.story(seed)
      let violations = play(story).world.violations
      stories += 1
      if let violation = violations.first {
        wrong += 1
        print("seed \(seed): \(violation)")
        if shortens, found.insert(Self.kind(of: violation)).inserted {
          print(shortened(story, violation).description, "\n")
        }
        fflush(nil)
      }
    }
    print("\(stories) stories, \(wrong) wrong")
    return wrong == 0
  }

  /// What the last line of `play` says.
  static func counts(in line: String) -> (stories: Int, wrong: Int)? {
    line.wholeMatch(of: #/(\d+) stories, (\d+) wrong\s*/#).flatMap { match in
      Int(match.1).flatMap { stories in Int(match.2).map { (stories, $0) } }
    }
  }

  func play(
    _ story: Story, printLine: ((String) -> Void)? = nil, beforeCleanUp: @escaping (Player) -> Void = { _ in }
  ) -> Player {
    let player = Player(story, on: machine, in: directory, printLine: printLine)
    player.beforeCleanUp = beforeCleanUp
    player.play()
    return player
  }

  private func firstViolation(of story: Story) -> String? { play(story).world.violations.first }

  /// The same for all faults that are probably one.
  static func kind(of violation: String) -> String { String(violation.filter { !$0.isNumber }.prefix(40)) }

  /// Leaves out events while the story still shows a fault of the same kind.
  func shortened(_ story: Story, _ violation: String) -> Story {
    func isSame(_ other: Story) -> Bool {
      firstViolation(of: other).map { Self.kind(of: $0) == Self.kind(of: violation) } ?? false
    }
    // One that is busy without end takes long.
    let end = machine_real_time() + 30
    var (story, isShorter) = (story, true)
    while isShorter, machine_real_time() < end {
      isShorter = false
      for index in story.events.indices.reversed() {
        var other = story
        other.events.remove(at: index)
        if isSame(other) { (story, isShorter) = (other, true) }
      }
      for index in story.events.indices {
        for simplifications in story.events[index].action.simplifications {
          var other = story
          other.events[index].action = simplifications
          if isSame(other) { (story, isShorter) = (other, true) }
        }
      }
    }
    return story
  }
}

extension Story.Action {
  /// The same with fewer options or tasks.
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
