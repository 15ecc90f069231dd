/// How a process has ended, decoded from the status of wait(2), whose C macros Swift cannot call.
enum WaitStatus {
  case exited(Int32)
  case signalled(Int32)

  /// A shell reports a command that a signal has killed by an exit status of this number plus the signal's number.
  static let shellSignalOffset: Int32 = 128

  init(_ status: Int32) {
    let signal = status & 0x7f  // WTERMSIG
    let exitStatus = (status >> 8) & 0xff  // WEXITSTATUS
    self = signal == 0 ? .exited(exitStatus) : .signalled(signal)
  }
}
