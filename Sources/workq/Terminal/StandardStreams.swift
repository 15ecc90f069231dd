internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// stdin, stdout and stderr, which the parent may have closed.
enum StandardStreams {
  /// Makes sure that the first three descriptors are open.
  ///
  /// Otherwise a socket could become one of them, and text be written to it. Reading or writing a closed one still
  /// fails.
  static func reserveDescriptors() {
    for (descriptor, useless) in [
      (STDIN_FILENO, O_WRONLY), (STDOUT_FILENO, O_RDONLY), (STDERR_FILENO, O_RDONLY),
    ]
    where fcntl(descriptor, F_GETFD) == -1 {
      _ = unsafe open("/dev/null", useless)
    }
  }

  /// Closes stdout, so that its reader sees the end.
  static func closeStdout() {
    let null = unsafe open("/dev/null", O_WRONLY | O_CLOEXEC)
    guard null >= 0 else { return }
    dup2(null, STDOUT_FILENO)
    close(null)
  }

  /// Whether stdin is a pipe or a file to read, instead of a terminal or /dev/null.
  static var stdinIsRedirected: Bool {
    var (input, null) = (stat(), stat())
    guard isatty(STDIN_FILENO) == 0, unsafe fstat(STDIN_FILENO, &input) == 0 else { return false }
    guard unsafe stat("/dev/null", &null) == 0 else { return true }
    return input.st_rdev != null.st_rdev || input.st_mode & S_IFMT != S_IFCHR
  }

  /// All of stdin, byte for byte.
  ///
  /// - Throws: when it is empty, and, unless the rest is wanted, when another program has read a part of it: in
  ///   `while read -r task; do workq publish $task; done <list` a blank line would make one task of all further lines.
  static func readStdin(allowsPartlyRead isRest: Bool = false, console: Console) throws(Failure) -> [UInt8] {
    guard isRest || remainingStdinSize == nil || lseek(STDIN_FILENO, 0, SEEK_CUR) <= 0 else {
      throw Failure(
        .usage,
        message: "no task given, and another program has read part of stdin "
          + "(if the task is in a variable, quote it: \"$task\"; to publish the rest of stdin, use --file -)")
    }
    var reader = RecordReader([.standardInput], delimiter: [])
    var noticeAt = Instant.after(.seconds(2))
    while true {
      switch reader.next() {
      case .record(let bytes):
        guard !bytes.isEmpty else {
          throw Failure(
            .dataError, message: "nothing was published: stdin is empty (a task can be typed as words)")
        }
        return bytes
      case .unreadable(_, let error):
        throw Failure(.ioError, message: error.fullDescription)
      case .wouldBlock(let descriptor):
        if let signal = Signals.stopSignal { Signals.die(by: signal) }
        RecordReader.wait(for: descriptor, until: noticeAt)
        if noticeAt.hasPassed {
          noticeAt = .never
          console.terminalNote("reading the task from stdin")
        }
      case .end: return []
      }
    }
  }

  /// Writes all bytes, and waits for a slow reader.
  ///
  /// After the signal that ends requests, what cannot be written at once is dropped: the process ends by the signal.
  ///
  /// - Returns: the errno that ended it; 0 when all is written.
  static func write(_ bytes: [UInt8], to descriptor: Int32) -> Int32 {
    var (rest, status) = (bytes[...], stat())
    // Lines of several processes stay whole in a file.
    let isFile =
      unsafe rest.count > OutputRelay.chunkSize && fstat(descriptor, &status) == 0
      && status.st_mode & S_IFMT == S_IFREG
    while !rest.isEmpty, Interruption.waitSendingHeartbeats(for: descriptor, events: POLLOUT) {
      let count = unsafe rest.prefix(isFile ? .max : OutputRelay.chunkSize).withUnsafeBytes {
        unsafe Glibc.write(descriptor, $0.baseAddress, $0.count)
      }
      if count >= 0 {
        rest = rest.dropFirst(count)
      } else if errno != EAGAIN && errno != EINTR {
        return errno
      }
    }
    return 0
  }

  /// The number of bytes still to be read from stdin, if it is a file.
  static var remainingStdinSize: Int? {
    var status = stat()
    guard unsafe fstat(STDIN_FILENO, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return nil }
    return max(0, Int(status.st_size) - Int(lseek(STDIN_FILENO, 0, SEEK_CUR)))
  }
}
