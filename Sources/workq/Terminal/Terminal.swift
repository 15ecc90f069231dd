internal import Glibc

/// Reads the window size of a terminal, and the place of this process in the terminal's session.
enum Terminal {
  private static let defaultColumns: Int = 80
  private static let defaultRows: Int = 24

  /// The number of columns of the terminal on stdout, or nil if stdout is not a terminal.
  static var stdoutWidth: Int? { Console.stdoutIsTerminal ? size(of: STDOUT_FILENO).columns : nil }

  /// Whether a shell with job control has started this process, or the script that runs it.
  ///
  /// Such a shell leads the session, and gives each job a process group of its own. A pseudo-terminal of a CI has no job
  /// control, and in a container, the session belongs to process 1. timeout(1) also creates a process group, so its
  /// command counts as a job at any terminal.
  static var isJobOfInteractiveShell: Bool {
    let session: pid_t = getsid(0)
    return getpgrp() != session && session != 1
  }

  /// Returns the size of the terminal on a descriptor, or a default size if the size is unknown.
  static func size(of descriptor: Int32) -> (columns: Int, rows: Int) {
    knownSize(of: descriptor) ?? (defaultColumns, defaultRows)
  }

  /// Returns whether a descriptor is a terminal with a window, on which a person can see colours and redrawn lines.
  ///
  /// isatty(3) is not enough, because a container's terminal that nobody is attached to has no size, and its output
  /// goes to a log.
  static func hasWindowSize(_ descriptor: Int32) -> Bool { knownSize(of: descriptor) != nil }

  private static func knownSize(of descriptor: Int32) -> (columns: Int, rows: Int)? {
    var size = winsize()
    guard unsafe ioctl(descriptor, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else {
      return nil
    }
    return (Int(size.ws_col), Int(size.ws_row))
  }
}
