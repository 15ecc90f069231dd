/// How a process has ended, decoded from the status of wait(2), whose C macros Swift cannot call.
struct WaitStatus {
  /// A shell reports a command that a signal has killed by an exit status of this number plus the signal's number.
  static let shellSignalOffset: Int32 = 128

  let rawValue: Int32

  /// The signal that has killed the process (`WTERMSIG`), or nil if the process has exited.
  var signal: Int32? { rawValue & 0x7f == 0 ? nil : rawValue & 0x7f }
  /// The exit status (`WEXITSTATUS`), which is meaningful only without a `signal`.
  var exitStatus: Int32 { (rawValue >> 8) & 0xff }
}
