/// A process of a command that workq cannot end.
package enum UnstoppableProcess: Equatable, Sendable {
  /// This process group has a process of another user, as with sudo(8), which may not be signalled.
  case foreign(group: Int32)
  /// The process is still there long after SIGKILL, as when it waits for a device; `name` is nil without /proc.
  case unkillable(pid: Int32, name: String?)

  /// How long a process may take to end after SIGKILL; freeing much memory takes some seconds.
  package static let maxKillDuration: Duration = .seconds(10)
}
