internal import CSystem

/// Keeps the broker's password from the commands that workq starts, and from other processes of the same user.
package enum ProcessPrivacy {
  /// Makes this process non-dumpable (`PR_SET_DUMPABLE`), so that only root can read its environment and its memory, or
  /// reach its descriptors and directories through /proc.
  ///
  /// The process then leaves no core dump. execve(2) makes a command dumpable again, so `ProcessTable` can still read
  /// the command's environment.
  package static func becomeNonDumpable() { csystem_become_non_dumpable() }
}
