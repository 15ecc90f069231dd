internal import CSystem
internal import Glibc
internal import SystemSupport

/// Starts a program without copying workq's memory, and reports at once if the program cannot be executed.
///
/// `arguments` and `environment` are sequences of NUL-terminated strings. The first argument names the program.
struct Spawner {
  /// The paths at which the program is looked for at each start, each terminated by a NUL.
  private let paths: [UInt8]
  /// The signals that this process may ignore, as a mask whose lowest bit stands for signal 1.
  private let ignoredSignals: UInt64

  /// Prepares the starts of a program, which is searched for in PATH.
  init(programName: [UInt8]) {
    paths = ProgramPath.candidatePaths(for: programName).flatMap { $0 + [0] }
    // The signals that workq ignores for its own purposes may not be ignored yet.
    ignoredSignals = Signals.ignoredSignals.reduce(csystem_ignored_signals()) { $0 | Signals.maskBit(of: $1) }
  }

  /// Starts the program, which inherits neither workq's process group, nor its signal settings, nor its descriptors.
  ///
  /// 1. The program leads a new process group, so that Ctrl-C at a terminal reaches only workq, and workq can kill the
  ///    program together with its children.
  /// 2. Every signal has its default action and none is blocked, whatever workq has inherited.
  /// 3. The program has only `descriptors`, which become its stdin, stdout, stderr and so on.
  ///
  /// - Returns: The process ID, which is also the id of the new process group.
  /// - Throws: Why the program cannot be started or executed.
  func spawn(_ arguments: [UInt8], environment: [UInt8], descriptors: [Int32]) throws(SystemError) -> pid_t {
    var pid: pid_t = 0
    let errorNumber = unsafe csystem_start_isolated(
      &pid, paths, paths.count, arguments, arguments.count, environment, environment.count,
      descriptors, Int32(descriptors.count), ignoredSignals)
    guard errorNumber == 0 else { throw SystemError(code: errorNumber) }
    return pid
  }

  /// Starts a program, which is searched for in PATH, as if the user had started it instead of workq.
  ///
  /// The program shares workq's process group and descriptors. It ignores the signals that were ignored when workq
  /// started, as under nohup(1).
  ///
  /// - Returns: The process ID.
  /// - Throws: Why the program cannot be started or executed.
  static func spawnInForeground(_ arguments: [UInt8], environment: [UInt8]) throws(SystemError) -> pid_t {
    var pid: pid_t = 0
    let errorNumber = unsafe csystem_start_in_foreground(
      &pid, arguments, arguments.count, environment, environment.count)
    guard errorNumber == 0 else { throw SystemError(code: errorNumber) }
    return pid
  }
}
