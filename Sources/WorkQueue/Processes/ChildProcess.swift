internal import CSystem
internal import Glibc

/// A running command, which leads a process group that contains the processes that the command starts.
///
/// The command's processes are killed if this object is released before the command is reaped.
final class ChildProcess {
  /// What waitid(2) reports about a child of this process.
  enum StateChange: Equatable {
    /// The child has exited, and is not reaped yet.
    case exited(pid_t)
    /// A signal has suspended the child.
    case stopped(pid_t, by: Int32)
  }

  let pid: pid_t
  /// The value of the command's `WORKQ_SLOT`, if it has one.
  let slot: Int?
  /// The value of `WORKQ_START_ID`, which the command's descendants inherit, and no other start of a command has.
  let startID: Int
  let output: CommandOutput
  let resultChannel: ResultChannel
  /// The pipe to the stdin of a resident command; nil for other commands, whose stdin is a file.
  let stdinPipe: TaskPipe?
  /// The worker's descriptor for the command's stdin, which shares its file offset; nil if `hasReadStdin` is not needed.
  var stdinDescriptor: Int32?
  /// The command's process group and the groups from `trackDescendants(in:)`, without those that were found empty.
  private var groups: [ProcessGroup]
  /// What the command has used; nil until it is reaped.
  private(set) var usage: ResourceUsage?
  /// Whether SIGKILL has failed to end a process, so that reaping the command could block for ever.
  var isAbandoned: Bool = false

  init(
    pid: pid_t, slot: Int?, startID: Int, output: CommandOutput, resultChannel: ResultChannel,
    stdinPipe: TaskPipe?
  ) {
    self.pid = pid
    self.slot = slot
    self.startID = startID
    self.output = output
    self.resultChannel = resultChannel
    self.stdinPipe = stdinPipe
    groups = [ProcessGroup(id: pid)]
  }

  deinit {
    if let stdinDescriptor { close(stdinDescriptor) }
    if !isReaped, !isAbandoned { killGroupAndReap() }
  }

  // MARK: Input and output

  /// Whether the command has read any of its stdin so far; nil without a `stdinDescriptor`.
  ///
  /// A command that opens /dev/stdin gets a file offset of its own, so only the access time shows its reads.
  var hasReadStdin: Bool? {
    stdinDescriptor.map { lseek($0, 0, SEEK_CUR) != 0 || csystem_has_access_time($0) }
  }

  /// The descriptors from which the worker reads the command's result lines, stdout and stderr.
  var readEnds: [Int32] { [resultChannel.readEnd] + output.readEnds }

  /// Whether the worker reads each of the `readEnds` as soon as it is readable.
  var isReadingOutput: Bool { !resultChannel.hasRejectedLine && !output.isAnySourceBlocked }

  // MARK: Process groups

  /// Adds the groups of the command's descendants, so that signals reach them even after their parents have ended.
  func trackDescendants(in table: ProcessTable) {
    groups += table.groups(below: groups.map(\.id), startID: startID).map(ProcessGroup.init(id:))
  }

  /// Returns the entries of the processes that are left in the groups.
  func processes(in table: ProcessTable) -> [ProcessTable.Entry] { table.members(of: groups.map(\.id)) }

  /// Sends SIGTERM to the groups, and then SIGCONT, so that a suspended process handles the SIGTERM.
  func terminate() {
    for group in groups {
      group.send(SIGTERM)
      group.send(SIGCONT)
    }
  }

  /// Sends SIGKILL to the groups.
  func kill() {
    for group in groups { group.send(SIGKILL) }
  }

  /// Forgets the groups that have become empty, because the kernel may reuse their ids.
  ///
  /// - Returns: What is left of all groups together.
  func removeEmptyGroups() -> ProcessGroup.State {
    var combinedState = ProcessGroup.State.empty
    groups.removeAll { group in
      let state = group.state
      if combinedState == .empty || state == .hasOwnProcesses { combinedState = state }
      return state == .empty
    }
    return combinedState
  }

  // MARK: Exits

  private var isReaped: Bool { usage != nil }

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
  static func reap(_ pid: pid_t) -> Int32 { csystem_reap(pid).status }

  /// Kills the groups, and then reaps the command.
  ///
  /// - Returns: The status from wait(2).
  @discardableResult
  func killGroupAndReap() -> Int32 {
    kill()
    return reapLeader()
  }

  /// Reaps the command, which has exited, and leaves its other processes running.
  ///
  /// - Returns: The status from wait(2).
  func reapLeader() -> Int32 {
    assert(!isReaped, "a command is reaped once")
    let exit = csystem_reap(pid)
    usage = ResourceUsage(
      cpuTime: .microseconds(exit.cpu_microseconds), maxResidentBytes: exit.max_resident_kibibytes * 1024)
    return exit.status
  }
}
