internal import SystemSupport

/// The process groups of commands that have exited and left other processes running.
///
/// No process may outlive its task for long, or `--jobs` would not limit the work. But some processes end by themselves
/// just after the command, such as the `tee` of `exec > >(tee log)` and the helpers of Python's multiprocessing. So a
/// group gets a short grace period before SIGKILL.
struct BackgroundProcesses<Owner> {
  private struct Entry {
    let group: ProcessGroup
    let owner: Owner
    /// When the grace period ends.
    let deadline: Instant
  }

  static var gracePeriod: Duration { .milliseconds(200) }

  /// The groups in the order of their deadlines, which is the order in which their commands exited.
  private var entries: [Entry] = []

  var isEmpty: Bool { entries.isEmpty }

  /// The latest time for the next call of `removeFinished(at:)`.
  var nextDeadline: Instant { entries.first?.deadline ?? .never }

  /// Starts the grace period of a group whose leader has been reaped.
  mutating func add(_ group: ProcessGroup, of owner: Owner, at now: Instant) {
    entries.append(Entry(group: group, owner: owner, deadline: now + Self.gracePeriod))
  }

  /// Removes the groups that have ended, and kills and removes the groups whose grace period is over.
  ///
  /// Reap all children first, because a zombie counts as a process of its group.
  mutating func removeFinished(at now: Instant) -> [(owner: Owner, wasKilled: Bool)] {
    var finished: [(owner: Owner, wasKilled: Bool)] = []
    entries.removeAll { entry in
      let hasProcesses = entry.group.hasProcesses
      if hasProcesses {
        guard entry.deadline <= now else { return false }
        entry.group.kill()
      }
      finished.append((entry.owner, wasKilled: hasProcesses))
      return true
    }
    return finished
  }
}
