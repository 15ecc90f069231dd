import CSimulation
import Glibc

/// Plays random stories on all processors, with one child process for each processor.
enum ParallelSearch {
  private struct Child {
    let pid: pid_t
    let output: UnsafeMutablePointer<FILE>
  }

  /// The distance between the first seeds of two children, which keeps their stories apart.
  private static let seedsPerChild: UInt64 = 1 << 40

  /// Runs the simulator at `path` on each processor, and returns whether no story had a violation.
  static func play(_ path: String, for seconds: Double) throws(StoryError) -> Bool {
    var children: [Child] = []
    let baseSeed = UInt64(machine_real_time() * 1000)
    for number in 0..<UInt64(max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))) {
      let firstSeed = baseSeed + number * seedsPerChild
      guard let child = start(path, arguments: ["for", "\(Int(seconds))", "\(firstSeed)"]) else {
        throw StoryError("cannot start another process")
      }
      children.append(child)
    }
    var storyCount = 0
    var failureCount = 0
    var hasPassed = true
    for child in children {
      var line: UnsafeMutablePointer<CChar>?
      var size = 0
      while getline(&line, &size, child.output) > 0 {
        guard let line else { break }
        let text = String(cString: line)
        if let counts = StoryRunner.counts(in: text) {
          storyCount += counts.stories
          failureCount += counts.failures
        } else {
          print(text, terminator: "")
        }
      }
      free(line)
      fclose(child.output)
      var status: Int32 = 0
      waitpid(child.pid, &status, 0)
      if status != 0 { hasPassed = false }
    }
    print("\(storyCount) stories, \(failureCount) of them with something wrong")
    return hasPassed
  }

  /// Starts a child whose stdout is a pipe.
  private static func start(_ path: String, arguments: [String]) -> Child? {
    var ends: [Int32] = [-1, -1]
    guard pipe(&ends) == 0 else { return nil }
    guard let output = fdopen(ends[0], "r") else { return nil }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
    posix_spawn_file_actions_addclose(&actions, ends[0])
    posix_spawn_file_actions_addclose(&actions, ends[1])
    var words = ([path] + arguments).map { strdup($0) } + [nil]
    defer { for word in words { free(word) } }
    var pid: pid_t = 0
    let error = posix_spawn(&pid, path, &actions, nil, &words, environ)
    close(ends[1])
    return error == 0 ? Child(pid: pid, output: output) : nil
  }
}
