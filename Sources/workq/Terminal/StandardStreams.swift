internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Operations on stdin, stdout and stderr, any of which the parent process may have closed.
enum StandardStreams {
  /// How long `readStdin` waits for the end of its input before it tells the user that it is reading stdin.
  private static let stdinNoteDelay: Duration = .seconds(2)

  /// Opens /dev/null on each of the first three descriptors that is closed.
  ///
  /// Otherwise a socket could get one of these descriptors, and text would be written to the socket. /dev/null is
  /// opened for the opposite direction, so that reading or writing a stream that was closed still fails.
  static func reserveDescriptors() {
    for descriptor in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] where fcntl(descriptor, F_GETFD) == -1 {
      let oppositeMode = descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY
      // open(2) returns the lowest free descriptor, which is `descriptor`.
      _ = unsafe open("/dev/null", oppositeMode)
    }
  }

  /// Replaces stdout with /dev/null, so that its reader gets the end of the file.
  static func closeStdout() {
    let null = unsafe open("/dev/null", O_WRONLY | O_CLOEXEC)
    guard null >= 0 else { return }
    dup2(null, STDOUT_FILENO)
    close(null)
  }

  /// Whether stdin is a pipe or a file to read, instead of a terminal or /dev/null.
  static var stdinIsRedirected: Bool {
    guard isatty(STDIN_FILENO) == 0, let input = Files.status(of: STDIN_FILENO) else { return false }
    return input.st_rdev != Files.status(of: "/dev/null")?.st_rdev || input.fileType != S_IFCHR
  }

  /// Whether stdin is a regular file that is not empty, and that no program has begun to read.
  static var stdinIsUnreadFile: Bool {
    (remainingStdinSize ?? 0) > 0 && lseek(STDIN_FILENO, 0, SEEK_CUR) == 0
  }

  /// Reads all of stdin, byte for byte.
  ///
  /// - Throws: A failure if stdin is empty or unreadable. Unless `allowsPartlyRead` is true, it is also a failure if
  ///   stdin is a file of which another program has read a part. In `while read -r task; do workq publish $task; done
  ///   <list`, a blank line would otherwise turn all further lines into one task.
  static func readStdin(allowsPartlyRead: Bool = false, console: Console) throws(Failure) -> [UInt8] {
    guard allowsPartlyRead || remainingStdinSize == nil || lseek(STDIN_FILENO, 0, SEEK_CUR) <= 0 else {
      throw Failure(
        .usage,
        message: "no task given, and another program has read part of stdin "
          + "(if the task is in a variable, quote it: \"$task\"; to publish the rest of stdin, use --file -)")
    }
    var reader = RecordReader([.standardInput], delimiter: [])
    var noteDeadline = Instant.after(stdinNoteDelay)
    while true {
      switch reader.next() {
      case .record(let bytes):
        guard !bytes.isEmpty else {
          throw Failure(
            .dataError, message: "nothing was published: stdin is empty (a task can be typed as words)")
        }
        return bytes
      case .unreadable(_, let error):
        throw Failure(error.kind == .tooLarge ? .dataError : .ioError, message: error.fullDescription)
      case .wouldBlock(let descriptor):
        if let signal = Signals.stopSignal { Signals.die(by: signal) }
        RecordReader.wait(for: descriptor, until: noteDeadline)
        if noteDeadline.hasPassed {
          noteDeadline = .never
          console.terminalNote("reading the task from stdin")
        }
      case .end: return []
      }
    }
  }

  /// Writes all bytes, and keeps the connections' heartbeats going while it waits for a slow reader.
  ///
  /// Once a stop signal has interrupted requests (see `Interruption`), bytes that cannot be written at once are dropped
  /// without an error, because the process is about to die by that signal.
  ///
  /// - Returns: The errno of the failed write(2), or nil if no write has failed.
  static func writeAll(_ bytes: [UInt8], to descriptor: Int32) -> Int32? {
    var unwritten = bytes[...]
    // A pipe or a terminal gets one chunk at a time, because a larger write could block even after poll(2). A regular
    // file gets a single write, so that the lines of several processes do not interleave.
    let writesAtOnce = unwritten.count > OutputRelay.chunkSize && isRegularFile(descriptor)
    while !unwritten.isEmpty {
      let isWritable = Interruption.waitSendingHeartbeats(for: descriptor, events: POLLOUT)
      guard isWritable else { break }
      let count = unsafe unwritten.prefix(writesAtOnce ? .max : OutputRelay.chunkSize).withUnsafeBytes {
        unsafe Glibc.write(descriptor, $0.baseAddress, $0.count)
      }
      if count >= 0 {
        unwritten = unwritten.dropFirst(count)
      } else if errno != EAGAIN && errno != EINTR {
        return errno
      }
    }
    return nil
  }

  static func isRegularFile(_ descriptor: Int32) -> Bool {
    Files.status(of: descriptor)?.isRegularFile == true
  }

  /// The number of bytes that are still to be read from stdin, or nil if stdin is not a regular file.
  static var remainingStdinSize: Int? {
    guard let status = Files.status(of: STDIN_FILENO), status.isRegularFile else { return nil }
    return max(0, Int(status.st_size) - Int(lseek(STDIN_FILENO, 0, SEEK_CUR)))
  }
}
