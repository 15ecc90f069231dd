internal import CSystem
internal import Glibc
internal import Synchronization

/// The process group of a command.
///
/// While this object exists, `killAll()` reaches the group.
///
/// The kernel does not reuse the group's id while the group has a process, including a zombie. A process that calls
/// setsid(2) leaves the group.
package final class ProcessGroup {
  private static let liveIDs: Mutex<Set<pid_t>> = Mutex([])

  private let id: pid_t

  init(leader: pid_t) {
    id = leader
    Self.liveIDs.withLock { _ = $0.insert(leader) }
  }

  deinit {
    Self.liveIDs.withLock { _ = $0.remove(id) }
  }

  /// Sends SIGKILL to the groups of all commands.
  package static func killAll() {
    for id in liveIDs.withLock({ $0 }) { _ = Glibc.kill(-id, SIGKILL) }
  }

  /// Makes this process the parent of the processes that its commands leave behind (`PR_SET_CHILD_SUBREAPER`).
  ///
  /// The worker then reaps them, and gets SIGCHLD when they end. Otherwise their zombies would keep a group alive until
  /// PID 1 reaps them, which the first process of a container may never do.
  static func becomeSubreaper() { csystem_become_subreaper() }

  /// Whether the group has a process that this user may signal.
  var hasProcesses: Bool { Glibc.kill(-id, 0) == 0 }

  func kill() { _ = Glibc.kill(-id, SIGKILL) }
}
