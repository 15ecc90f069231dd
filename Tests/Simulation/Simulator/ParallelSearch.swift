import CSimulation
import Glibc

/// Random stories on all processors: a process for each.
enum ParallelSearch {
  /// - Returns: whether all was well.
  static func play(_ path: String, for seconds: Double) throws(StoryError) -> Bool {
    var parts: [(pid: pid_t, output: UnsafeMutablePointer<FILE>)] = []
    let first = UInt64(machine_real_time() * 1000)
    for number in 0..<UInt64(max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))) {
      // Each has seeds of its own.
      guard let part = start(path, ["for", "\(Int(seconds))", "\(first + number << 40)"]) else {
        throw StoryError("cannot start another process")
      }
      parts.append(part)
    }
    var (stories, wrong, isWell) = (0, 0, true)
    for (pid, output) in parts {
      var line: UnsafeMutablePointer<CChar>?
      var size = 0
      while getline(&line, &size, output) > 0, let line {
        let text = String(cString: line)
        if let counts = StoryRunner.counts(in: text) {
          (stories, wrong) = (stories + counts.stories, wrong + counts.wrong)
        } else {
          print(text, terminator: "")
        }
      }
      free(line)
      fclose(output)
      var status: Int32 = 0
      waitpid(pid, &status, 0)
      isWell = isWell && status == 0
    }
    print("\(stories) stories, \(wrong) of them with something wrong")
    return isWell
  }

  private static func start(_ path: String, _ arguments: [String]) -> (pid_t, UnsafeMutablePointer<FILE>)? {
    var ends: [Int32] = [-1, -1]
    guard pipe(&ends) == 0, let output = fdopen(ends[0], "r") else { return nil }
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_adddup2(&actions, ends[1], 1)
    posix_spawn_file_actions_addclose(&actions, ends[0])
    posix_spawn_file_actions_addclose(&actions, ends[1])
    var words = ([path] + arguments).map { strdup($0) } + [nil]
    defer { for word in words { free(word) } }
    var pid: pid_t = 0
    let error = posix_spawn(&pid, path, &actions, nil, &words, environ)
    close(ends[1])
    return error == 0 ? (pid, output) : nil
  }
}
