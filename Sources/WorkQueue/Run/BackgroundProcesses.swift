internal import AMQP

/// The process groups of commands that have exited and left other processes running.
///
/// No process may outlive its task for long, or `--jobs` would not limit the work, and a retry could run beside the failed
/// attempt. But some processes end by themselves just after the command, such as the `tee` of `exec > >(tee log)` and the
/// helpers of Python's multiprocessing. So a group gets a short grace period before SIGKILL. No task waits for that.
struct BackgroundProcesses<Owner> {
  static var gracePeriod: Duration { .milliseconds(200) }

  /// The groups in the order of their deadlines, which is the order in which their commands exited.
  private var groups: Fifo<(group: ProcessGroup, owner: Owner, deadline: Deadline)> = Fifo()

  var isEmpty: Bool { groups.isEmpty }

  /// The latest time for the next call of `killOverdue(at:)`.
  var nextDeadline: Deadline { groups.first?.deadline ?? .never }

  /// Starts the grace period of a group whose leader has been reaped.
  mutating func add(_ group: ProcessGroup, of owner: Owner, at now: Deadline) {
    groups.append((group, owner, now + Self.gracePeriod))
  }

  /// Forgets the groups that have ended, and kills those whose grace period is over.
  ///
  /// Reap all children first.
  ///
  /// - Returns: The owners of the groups that were killed.
  mutating func killOverdue(at now: Deadline) -> [Owner] {
    var owners: [Owner] = []
    while let oldest = groups.first {
      if oldest.group.hasProcesses {
        guard oldest.deadline <= now else { break }
        oldest.group.kill()
        owners.append(oldest.owner)
      }
      _ = groups.popFirst()
    }
    return owners
  }
}
