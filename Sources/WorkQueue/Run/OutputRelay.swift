internal import CSystem
internal import Glibc
internal import SystemSupport

/// Passes a command's stderr on to ours (`OutputMode.passthrough`), so that its last bytes can be kept for a failed
/// task.
///
/// 1. If stdout is another file, only stderr is passed on: each file gets its bytes in order.
/// 2. If both are the same file, both are passed on by one channel, because two would lose the order; the bytes kept
///    are then those of both.
/// 3. The channel to a terminal is a pseudo-terminal, so that the command has one; else it is a pipe.
/// 4. Nothing is read that could not be written at once: a slow reader of our output blocks the command, not us.
package struct OutputRelay: Sendable {
  /// Our output, to which the bytes are written.
  let stream: OutputStream
  /// Whether stdout is the same file or terminal, and passed on, too.
  package let mergesStdoutAndStderr: Bool
  private let isTerminal: Bool

  /// How many bytes can be written when poll(2) reports writable: a pipe then has space for a page.
  package static let chunkSize = 4096

  /// Depends on our stdout and stderr.
  package static let standard = OutputRelay(stdout: STDOUT_FILENO, stderr: STDERR_FILENO)

  init(stdout: Int32, stderr: Int32) {
    mergesStdoutAndStderr = Self.areSameFile(stdout, stderr)
    // If both have one reader and it is gone, the write to stdout fails, which ends the worker.
    stream = mergesStdoutAndStderr ? .stdout : .stderr
    isTerminal = isatty(stderr) == 1
  }

  /// Whether commands' stderr is passed on by us, provided that a pseudo-terminal is available.
  package static var isAvailable: Bool {
    guard let ends = try? standard.openChannel() else { return false }
    close(ends.read)
    close(ends.write)
    return true
  }

  /// Whether our stdout is a terminal, or was until it was closed: its HUP then ends the worker in order.
  package static var isStdoutTerminal: Bool {
    var status = stat()
    return unsafe fstat(STDOUT_FILENO, &status) == 0 && status.st_mode & S_IFMT == S_IFCHR
  }

  /// Whether nobody reads our stdout any more.
  package static var hasStdoutLostReader: Bool {
    guard !isStdoutTerminal else { return false }
    var entry = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
    return unsafe poll(&entry, 1, 0) > 0 && Int32(entry.revents) & (POLLERR | POLLHUP) != 0
  }

  /// Whether two descriptors are the same file, so that the order of bytes matters.
  private static func areSameFile(_ first: Int32, _ second: Int32) -> Bool {
    if isatty(first) == 1 && isatty(second) == 1 {
      return csystem_terminal_device(first) == csystem_terminal_device(second)
    }
    var (one, other) = (stat(), stat())
    guard unsafe fstat(first, &one) == 0, unsafe fstat(second, &other) == 0 else { return false }
    // The order does not matter in /dev/null.
    return one.st_mode & S_IFMT != S_IFCHR && one.st_dev == other.st_dev && one.st_ino == other.st_ino
  }

  /// A channel for one run of the command; nil if no pseudo-terminal is available, so that the command gets our
  /// terminal itself.
  func openChannel() throws(SystemError) -> (read: Int32, write: Int32)? {
    guard isTerminal else { return try Files.makePipe() }
    var (read, write, settings) = (Int32(-1), Int32(-1), termios())
    guard unsafe openpty(&read, &write, nil, nil, nil) == 0 else { return nil }
    // So that bytes arrive unchanged.
    unsafe tcgetattr(write, &settings)
    settings.c_oflag &= ~tcflag_t(OPOST)
    settings.c_lflag &= ~tcflag_t(ECHO)
    unsafe tcsetattr(write, TCSANOW, &settings)
    _ = fcntl(read, F_SETFL, O_NONBLOCK)
    copyTerminalSize(to: read)
    return (read, write)
  }

  /// Sets a pseudo-terminal to the size of our terminal.
  func copyTerminalSize(to channel: Int32) {
    if isTerminal { csystem_copy_terminal_size(stream.rawValue, channel) }
  }
}
