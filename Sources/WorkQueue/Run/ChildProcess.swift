internal import AMQP
internal import CSystem
internal import Glibc

/// A running command with all processes that it has started: a process group.
///
/// The group is killed when its leader is reaped, unless the caller takes the group over with `reapLeader()`.
final class ChildProcess {
  let pid: pid_t
  let output: CommandOutput
  let resultChannel: ResultChannel
  /// Its stdin, if it gets task after task.
  let stdinPipe: TaskPipe?
  /// The file on its stdin; nil if nobody wants to know whether it is read.
  var stdinDescriptor: Int32?
  /// A signal to our process group that arrived while it was started, and may have reached it, too; 0 means none.
  ///
  /// It gets its own group a moment after it exists.
  var signalDuringSpawn: Int32 = 0
  /// Whether its stdin is where it was at the start.
  var isStdinUnread: Bool {
    guard let input = stdinDescriptor else { return false }
    return lseek(input, 0, SEEK_CUR) == 0
  }
  /// The command's process group; nil once the command has been reaped.
  private var group: ProcessGroup?
  private var isReaped: Bool { group == nil }
  /// Where we read its results, stdout and stderr.
  var readEnds: [Int32] { [resultChannel.readEnd] + output.readEnds }
  /// Whether all of them are read as soon as something arrives.
  var isReadingOutput: Bool { !resultChannel.hasRejectedLine && !output.isAnySourceBlocked }

  init(pid: pid_t, output: CommandOutput, resultChannel: ResultChannel, stdinPipe: TaskPipe?) {
    (self.pid, self.output, self.resultChannel, self.stdinPipe) = (pid, output, resultChannel, stdinPipe)
    group = ProcessGroup(leader: pid)
  }

  deinit {
    if let input = stdinDescriptor { close(input) }
    if !isReaped { killGroupAndReap() }
  }

  /// What happened to a child of this process.
  enum StateChange: Equatable {
    /// It has exited, and is not reaped yet.
    case exited(pid_t)
    case stopped(pid_t, by: Int32)
  }

  /// A child of this process that has exited, or was stopped by a signal since the last call; nil when there is none.
  static func pollStateChange() -> StateChange? {
    var information = unsafe siginfo_t()
    let found = unsafe waitid(P_ALL, 0, &information, WEXITED | WSTOPPED | WNOHANG | WNOWAIT)
    guard found == 0, unsafe information.si_signo == SIGCHLD else { return nil }
    let pid = unsafe csystem_child(&information)
    guard unsafe information.si_code == Int32(CLD_STOPPED) else { return .exited(pid) }
    let signal = unsafe csystem_child_status(&information)
    // So that each stop is reported only once.
    unsafe waitid(P_PID, id_t(pid), &information, WSTOPPED | WNOHANG)
    return .stopped(pid, by: signal)
  }

  /// Whether it has exited, and is not reaped yet.
  var hasExited: Bool {
    var information = unsafe siginfo_t()
    let found = unsafe waitid(P_PID, id_t(pid), &information, WEXITED | WNOHANG | WNOWAIT)
    return unsafe found == 0 && information.si_signo == SIGCHLD
  }

  /// Reaps a child that has ended.
  ///
  /// - Returns: its status from wait(2).
  @discardableResult
  static func reap(_ pid: pid_t) -> Int32 {
    var status: Int32 = 0
    while unsafe waitpid(pid, &status, 0) < 0 && errno == EINTR {}
    return status
  }

  /// Sends TERM to the group, and CONT, so that a stopped process handles it.
  ///
  /// - Returns: false when all of its processes belong to another user, as with sudo(8).
  func terminate() -> Bool {
    defer { signalGroup(SIGCONT) }
    return signalGroup(SIGTERM)
  }

  /// Kills the group.
  func kill() { signalGroup(SIGKILL) }

  @discardableResult
  private func signalGroup(_ number: Int32) -> Bool {
    isReaped || Glibc.kill(-pid, number) == 0 || errno != EPERM
  }

  /// Why what is left of its group cannot be signalled: `ESRCH` if that is nothing; 0 if it can.
  var groupSignalErrno: Int32 { Glibc.kill(-pid, 0) == 0 ? 0 : errno }

  /// Reaps the command, which has exited or is killed, and kills the rest of its group.
  ///
  /// The group is killed before its leader is reaped: until then its id cannot be reused.
  ///
  /// - Returns: its status from wait(2).
  @discardableResult
  func killGroupAndReap() -> Int32 {
    kill()
    return reapLeader().status
  }

  /// Reaps the command, which has exited, and leaves the rest of its group running.
  ///
  /// - Returns: The status from wait(2), and the group, which the caller must kill if the group still has processes.
  func reapLeader() -> (status: Int32, group: ProcessGroup?) {
    assert(!isReaped, "a command is reaped once")
    return (Self.reap(pid), group.take())
  }
}
