internal import CSystem
internal import Glibc
internal import Synchronization

/// The process group of a command, or of one of its descendants.
///
/// While this object exists, `killAll()` reaches the group.
///
/// The kernel does not reuse the group's id while the group has a process, including a zombie. So the owner must release
/// this object soon after the group has become empty. A process that calls setsid(2) leaves the group.
package final class ProcessGroup {
  /// What kill(2) with the null signal reports about a group.
  enum State: Equatable {
    case empty
    /// The group has a process, or a zombie, that this user may signal.
    case hasOwnProcesses
    /// All processes of the group with this id belong to another user, as with sudo(8).
    case hasOnlyForeignProcesses(group: pid_t)
  }

  private static let liveIDs: Mutex<Set<pid_t>> = Mutex([])

  let id: pid_t

  init(id: pid_t) {
    self.id = id
    Self.liveIDs.withLock { _ = $0.insert(id) }
  }

  deinit {
    Self.liveIDs.withLock { _ = $0.remove(id) }
  }

  /// Returns whether an object exists for the group with this id.
  static func isKnown(_ id: pid_t) -> Bool { liveIDs.withLock { $0.contains(id) } }

  /// Sends SIGKILL to the groups of all commands and of their descendants.
  package static func killAll() {
    let ids = Array(liveIDs.withLock { $0 })
    guard !ids.isEmpty else { return }
    for id in ids + ProcessTable.read().groups(below: ids) { _ = kill(-id, SIGKILL) }
  }

  /// Makes this process the parent of the processes that its commands leave behind (`PR_SET_CHILD_SUBREAPER`).
  ///
  /// The caller then reaps them, and gets SIGCHLD when they end. Otherwise their zombies would keep a group alive until
  /// PID 1 reaps them, which the first process of a container may never do.
  static func becomeSubreaper() { csystem_become_subreaper() }

  var state: State {
    if kill(-id, 0) == 0 { return .hasOwnProcesses }
    return errno == EPERM ? .hasOnlyForeignProcesses(group: id) : .empty
  }

  /// Sends a signal to the processes that this user may signal; `state` shows what is left.
  func send(_ signal: Int32) { _ = kill(-id, signal) }
}
