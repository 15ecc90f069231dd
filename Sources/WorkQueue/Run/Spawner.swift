internal import CSystem
internal import Glibc
internal import SystemSupport

/// Starts programs, which are searched for in PATH.
///
/// It uses posix_spawnp(3), which does not copy workq's memory, and reports at once if a program cannot be executed.
///
/// `arguments` and `environment` are sequences of NUL-terminated strings. The first argument names the program.
enum Spawner {
  /// Starts a program that inherits neither workq's process group, nor its signal settings, nor its descriptors.
  ///
  /// 1. The program leads a new process group, so that Ctrl-C at a terminal reaches only workq, and workq can kill the
  ///    program together with its children.
  /// 2. Every signal has its default action and none is blocked, whatever workq has inherited.
  /// 3. The program has only `descriptors`, which become its stdin, stdout, stderr and so on.
  ///
  /// - Returns: The process ID, which is also the id of the new process group.
  /// - Throws: Why the program cannot be started or executed.
  static func spawn(
    _ arguments: [UInt8], environment: [UInt8], descriptors: [Int32]
  ) throws(SystemError) -> pid_t {
    assert(!descriptors.isEmpty, "a program without descriptors would be started in the foreground")
    return try start(arguments, environment: environment, descriptors: descriptors)
  }

  /// Starts a program as if the user had started it instead of workq.
  ///
  /// The program shares workq's process group and descriptors. It ignores the signals that were ignored when workq
  /// started, as under nohup(1).
  ///
  /// - Returns: The process ID.
  /// - Throws: Why the program cannot be started or executed.
  static func spawnInForeground(_ arguments: [UInt8], environment: [UInt8]) throws(SystemError) -> pid_t {
    try start(arguments, environment: environment, descriptors: [])
  }

  /// Calls `csystem_start`, which starts the program in the foreground if `descriptors` is empty.
  private static func start(
    _ arguments: [UInt8], environment: [UInt8], descriptors: [Int32]
  ) throws(SystemError) -> pid_t {
    var pid: pid_t = 0
    let errorNumber = unsafe csystem_start(
      &pid, arguments, arguments.count, environment, environment.count, descriptors, Int32(descriptors.count))
    guard errorNumber == 0 else { throw SystemError(code: errorNumber) }
    return pid
  }
}
