internal import CSystem
internal import Glibc
internal import SystemSupport

/// Provides the channel through which workq forwards a command's stderr in `OutputMode.passthrough`.
///
/// The command does not inherit workq's stderr, because the last bytes of stderr are stored with a failed task.
///
/// 1. If workq's stdout and stderr are different files, the command inherits stdout, and only stderr is forwarded.
/// 2. If they are the same file, both are forwarded through one channel, because two channels would lose the order of
///    the writes. The bytes that are stored with a failed task then come from both outputs.
/// 3. If workq's stderr is a terminal, the channel is a pseudo-terminal, so that the command still writes to a
///    terminal. Otherwise the channel is a pipe.
/// 4. workq reads only what it can write at once, so a slow reader of its output blocks the command and not the worker.
package struct OutputRelay: Sendable {
  /// How many bytes can be written without blocking after poll(2) has reported POLLOUT, which for a pipe is one page.
  package static let chunkSize: Int = 4096

  /// The relay for the stdout and stderr of this process.
  package static let standard: OutputRelay = OutputRelay(stdout: STDOUT_FILENO, stderr: STDERR_FILENO)

  /// The output of workq to which the channel is forwarded.
  let stream: OutputStream
  /// Whether workq's stdout and stderr are the same file or terminal, so that the channel carries both.
  package let mergesStdoutAndStderr: Bool
  /// Whether the channel is a pseudo-terminal.
  let isTerminal: Bool

  init(stdout: Int32, stderr: Int32) {
    mergesStdoutAndStderr = Self.areSameFile(stdout, stderr)
    // Merged output is written to stdout, so that the worker exits when the common reader is gone. A failed write to
    // stderr would not end the worker.
    stream = mergesStdoutAndStderr ? .stdout : .stderr
    isTerminal = isatty(stderr) == 1
  }

  /// Opens and closes a channel, to find out whether workq can forward the stderr of commands.
  ///
  /// At a terminal, that requires a pseudo-terminal.
  package static func canOpenChannel() -> Bool {
    guard let ends = try? standard.openChannel(pipes: PipeSupply()) else { return false }
    close(ends.read)
    close(ends.write)
    return true
  }

  /// Whether workq's stdout is a character device, which includes a terminal that has hung up.
  ///
  /// A write error on such a terminal need not end the worker, because SIGHUP stops the worker in an orderly way.
  package static var isStdoutTerminal: Bool {
    var status = stat()
    guard unsafe fstat(STDOUT_FILENO, &status) == 0 else { return false }
    return status.st_mode & S_IFMT == S_IFCHR
  }

  /// Whether the reader of workq's stdout is gone; false for a terminal.
  package static var hasStdoutLostReader: Bool {
    guard !isStdoutTerminal else { return false }
    var entry = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    guard unsafe poll(&entry, 1, 0) > 0 else { return false }
    return Int32(entry.revents) & (POLLERR | POLLHUP) != 0
  }

  /// Whether a stop signal has arrived and the reader of stdout is gone, as after Ctrl-C on `workq work | tee log`.
  package static var isStdoutBrokenDuringStop: Bool { Signals.stopSignal != nil && hasStdoutLostReader }

  /// Returns whether two descriptors refer to the same file or terminal, so that the order of their writes matters.
  private static func areSameFile(_ first: Int32, _ second: Int32) -> Bool {
    if isatty(first) == 1 && isatty(second) == 1 {
      return csystem_terminal_device(first) == csystem_terminal_device(second)
    }
    var firstStatus = stat()
    var secondStatus = stat()
    guard unsafe fstat(first, &firstStatus) == 0 else { return false }
    guard unsafe fstat(second, &secondStatus) == 0 else { return false }
    // The order does not matter for a character device such as /dev/null.
    guard firstStatus.st_mode & S_IFMT != S_IFCHR else { return false }
    return firstStatus.st_dev == secondStatus.st_dev && firstStatus.st_ino == secondStatus.st_ino
  }

  /// Opens the channel for one process.
  ///
  /// The result is nil if a pseudo-terminal is needed and none is available. The command then inherits the terminal.
  func openChannel(pipes: PipeSupply) throws(SystemError) -> (read: Int32, write: Int32)? {
    guard isTerminal else { return try pipes.take() }
    var readEnd: Int32 = -1
    var writeEnd: Int32 = -1
    guard unsafe openpty(&readEnd, &writeEnd, nil, nil, nil) == 0 else { return nil }
    // Turn off output processing and echo, so that the command's bytes arrive unchanged.
    var settings = termios()
    unsafe tcgetattr(writeEnd, &settings)
    settings.c_oflag &= ~tcflag_t(OPOST)
    settings.c_lflag &= ~tcflag_t(ECHO)
    unsafe tcsetattr(writeEnd, TCSANOW, &settings)
    _ = fcntl(readEnd, F_SETFL, O_NONBLOCK)
    copyTerminalSize(to: readEnd)
    return (readEnd, writeEnd)
  }

  /// Gives a pseudo-terminal the size of workq's terminal; does nothing if the channel is a pipe.
  func copyTerminalSize(to channel: Int32) {
    if isTerminal { csystem_copy_terminal_size(stream.rawValue, channel) }
  }
}
