internal import Glibc
internal import SystemSupport

/// A command that shares workq's process group and descriptors, and so can use the terminal.
final class ForegroundCommand {
  let pid: pid_t

  /// Starts the program that the first word names.
  ///
  /// - Throws: Why the program cannot be run.
  init(_ words: [[UInt8]], environment: [[UInt8]]) throws(SystemError) {
    pid = try Spawner.spawnInForeground(
      words.flatMap { $0 + [0] }, environment: environment.flatMap { $0 + [0] })
  }

  /// Reaps the command if it has ended.
  ///
  /// - Returns: The exit status, or 128 plus the number of the fatal signal; nil while the command runs.
  func reapIfExited() -> Int32? {
    var status: Int32 = 0
    guard unsafe waitpid(pid, &status, WNOHANG) == pid else { return nil }
    let waitStatus = WaitStatus(rawValue: status)
    return waitStatus.signal.map { WaitStatus.shellSignalOffset + $0 } ?? waitStatus.exitStatus
  }

  /// Sends the command a signal that workq has received, unless the terminal has sent it to the whole process group.
  ///
  /// - Returns: Whether the signal was forwarded.
  func forwardSignal(_ signal: Int32) -> Bool {
    // The terminal is opened by name, because stdin may be redirected to the command's input.
    let terminal = unsafe open("/dev/tty", O_RDONLY | O_CLOEXEC | O_NOCTTY)
    defer { close(terminal) }
    let isFromTerminal = [SIGINT, SIGQUIT].contains(signal) && tcgetpgrp(terminal) == getpgrp()
    guard !isFromTerminal else { return false }
    _ = Glibc.kill(pid, signal)
    return true
  }

  func kill() { _ = Glibc.kill(pid, SIGKILL) }
}
