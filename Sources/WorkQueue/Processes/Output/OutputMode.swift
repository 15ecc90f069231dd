package import SystemSupport

/// How the output of parallel commands is kept apart.
package enum OutputMode: Equatable, Sendable {
  /// The command's output goes to workq's stdout and stderr at once; see `OutputRelay`.
  case passthrough
  /// Each line is printed at once, prefixed with the task's number.
  case tagged
  /// A task's output is printed when the task has ended, and a newline is added to text that does not end with one.
  case grouped
  /// A task's output is handed over unchanged when the task has ended, and the receiver prints only stderr.
  ///
  /// Stdout ends one byte after `CommandOutput.maxCapturedStdoutSize`.
  case captured
  /// The output of each process goes to an `OutputFile` in this directory at once, and is not printed.
  case files(in: FilePath)
}

/// One of a command's two outputs, whose raw value is the descriptor of workq's corresponding output.
package enum OutputStream: Int32, Sendable {
  case stdout = 1
  case stderr = 2
}
