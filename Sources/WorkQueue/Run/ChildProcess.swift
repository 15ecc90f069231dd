internal import AMQP
internal import CSystem
internal import Glibc

/// A running command, which leads a process group that contains the processes that the command starts.
///
/// The group is killed when its leader is reaped, unless the caller takes the group over with `reapLeader()`.
final class ChildProcess {
  /// What waitid(2) reports about a child of this process.
  enum StateChange: Equatable {
    /// The child has exited, and is not reaped yet.
    case exited(pid_t)
    /// A signal has suspended the child.
    case stopped(pid_t, by: Int32)
  }

  /// The result of sending a signal to the command's process group.
  enum SignalResult {
    /// The signal has reached a process, or no process is left that would need it.
    case sent
    /// kill(2) has failed with `EPERM`, because all processes of the group belong to another user, as with sudo(8).
    case notPermitted
  }

  /// What is left of the command's process group.
  enum GroupState {
    case empty
    /// The group has a process, or a zombie, that this user may signal.
    case hasOwnProcesses
    /// All remaining processes belong to another user.
    case hasOnlyForeignProcesses
  }

  let pid: pid_t
  let output: CommandOutput
  let resultChannel: ResultChannel
  /// The pipe to the stdin of a resident command; nil for other commands, whose stdin is a file.
  let stdinPipe: TaskPipe?
  /// A duplicate of the command's stdin, which shares its file offset; nil if `isStdinUnread` is not needed.
  var stdinDescriptor: Int32?
  /// The command's process group; nil once the command has been reaped.
  private var group: ProcessGroup?

  init(pid: pid_t, output: CommandOutput, resultChannel: ResultChannel, stdinPipe: TaskPipe?) {
    self.pid = pid
    self.output = output
    self.resultChannel = resultChannel
    self.stdinPipe = stdinPipe
    group = ProcessGroup(leader: pid)
  }

  deinit {
    if let stdinDescriptor { close(stdinDescriptor) }
    if !isReaped { killGroupAndReap() }
  }

  // MARK: Input and output

  /// Whether the file offset of the command's stdin is still zero; false without a `stdinDescriptor`.
  var isStdinUnread: Bool {
    guard let stdinDescriptor else { return false }
    return lseek(stdinDescriptor, 0, SEEK_CUR) == 0
  }

  /// The descriptors from which the worker reads the command's result lines, stdout and stderr.
  var readEnds: [Int32] { [resultChannel.readEnd] + output.readEnds }

  /// Whether the worker reads each of the `readEnds` as soon as it is readable.
  var isReadingOutput: Bool { !resultChannel.hasRejectedLine && !output.isAnySourceBlocked }

  // MARK: Signals

  /// Sends SIGTERM to the group, and then SIGCONT, so that a suspended process handles the SIGTERM.
  func terminate() -> SignalResult {
    let result = signalGroup(SIGTERM)
    signalGroup(SIGCONT)
    return result
  }

  /// Sends SIGKILL to the group.
  func kill() { signalGroup(SIGKILL) }

  @discardableResult
  private func signalGroup(_ signal: Int32) -> SignalResult {
    guard !isReaped else { return .sent }
    if Glibc.kill(-pid, signal) == 0 { return .sent }
    return errno == EPERM ? .notPermitted : .sent
  }

  /// What kill(2) with the null signal reports about the group; this also works after the command has been reaped.
  var groupState: GroupState {
    if Glibc.kill(-pid, 0) == 0 { return .hasOwnProcesses }
    return errno == EPERM ? .hasOnlyForeignProcesses : .empty
  }

  // MARK: Exits

  private var isReaped: Bool { group == nil }

  /// Whether the command has exited, and is not reaped yet.
  var hasExited: Bool {
    var information = unsafe siginfo_t()
    let result = unsafe waitid(P_PID, id_t(pid), &information, WEXITED | WNOHANG | WNOWAIT)
    return unsafe result == 0 && information.si_signo == SIGCHLD
  }

  /// Returns the next exit or suspension of any child of this process, without blocking.
  ///
  /// A suspension is consumed, and so is returned once. An exit is returned until the caller reaps the child.
  static func pollStateChange() -> StateChange? {
    var information = unsafe siginfo_t()
    let result = unsafe waitid(P_ALL, 0, &information, WEXITED | WSTOPPED | WNOHANG | WNOWAIT)
    guard result == 0, unsafe information.si_signo == SIGCHLD else { return nil }
    let pid = unsafe csystem_child(&information)
    guard unsafe information.si_code == Int32(CLD_STOPPED) else { return .exited(pid) }
    let signal = unsafe csystem_child_status(&information)
    // Waiting again without `WNOWAIT` consumes the suspension.
    unsafe waitid(P_PID, id_t(pid), &information, WSTOPPED | WNOHANG)
    return .stopped(pid, by: signal)
  }

  /// Reaps any child of this process, and blocks until the child has exited.
  ///
  /// - Returns: The status from wait(2).
  @discardableResult
  static func reap(_ pid: pid_t) -> Int32 {
    var status: Int32 = 0
    while unsafe waitpid(pid, &status, 0) < 0 {
      guard errno == EINTR else { break }
    }
    return status
  }

  /// Kills the group, and then reaps the command.
  ///
  /// The order matters, because the kernel cannot reuse the group's id until its leader is reaped.
  ///
  /// - Returns: The status from wait(2).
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
    let status = Self.reap(pid)
    return (status, group.take())
  }
}
