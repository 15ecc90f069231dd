/// The exit codes of `workq` that the checks expect, with the names that `ExitStatus` has for them.
enum ExitCode {
  static let ok: Int32 = 0
  static let tasksFailed: Int32 = 1
  static let partiallyPublished: Int32 = 3
  static let unavailable: Int32 = 69
  static let temporaryFailure: Int32 = 75
  static let configuration: Int32 = 78

  /// The codes with which every subcommand may exit in a story with faults.
  static let allowedWithFaults: Set<Int32> = [ok, unavailable, temporaryFailure]
}

/// The encoding of the status that `waitpid(2)` returns, whose macros Swift does not import.
enum WaitStatus {
  static func exited(with code: Int32) -> Int32 { code << 8 }
  static func signalled(by signal: Int32) -> Int32 { signal }

  static func exitCode(in status: Int32) -> Int32 { (status >> 8) & 0xff }

  /// Returns the signal that ended a process, or nil if the process has exited.
  static func signal(in status: Int32) -> Int32? {
    let signal = status & 0x7f
    return signal == 0 ? nil : signal
  }
}
