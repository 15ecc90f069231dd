internal import Glibc
internal import SystemSupport

/// A command that has the terminal, in our process group, as a shell runs it.
final class ForegroundCommand {
  let pid: pid_t

  /// Starts the program that the first word names.
  ///
  /// - Throws: why it cannot be run.
  init(_ words: [[UInt8]], environment: [[UInt8]]) throws(SystemError) {
    pid = try Spawner.spawn(words.flatMap { $0 + [0] }, environment: environment.flatMap { $0 + [0] })
  }

  /// Its exit status, or 128 and the signal that has killed it; nil while it runs.
  func reapIfExited() -> Int32? {
    var status: Int32 = 0
    guard unsafe waitpid(pid, &status, WNOHANG) == pid else { return nil }
    let signal = status & 0x7f
    return signal == 0 ? status >> 8 & 0xff : 128 + signal
  }

  /// Passes a signal on, unless the terminal has sent it to the command, too.
  ///
  /// - Returns: whether it was passed on.
  func forwardSignal(_ signal: Int32) -> Bool {
    // stdin may be the command's input.
    let terminal = unsafe open("/dev/tty", O_RDONLY | O_CLOEXEC | O_NOCTTY)
    defer { close(terminal) }
    let isFromTerminal = [SIGINT, SIGQUIT].contains(signal) && tcgetpgrp(terminal) == getpgrp()
    if !isFromTerminal { _ = Glibc.kill(pid, signal) }
    return !isFromTerminal
  }

  func kill() { _ = Glibc.kill(pid, SIGKILL) }
}
