internal import Glibc
internal import SystemSupport

/// The file in `--output-dir` to which workq appends the output of one process; workq never deletes a file that was used.
///
/// The command writes to a pipe and not to the file, because a script that opens `/dev/stdout` again would empty a file.
/// No method blocks: the system calls are jobs of a `FileThread`.
final class OutputFile {
  typealias ErrorHandler = (FilePath, SystemError) -> Void

  /// While this many bytes are unwritten, the command's pipes are not read, so that the command blocks.
  private static let maxUnwrittenCount: Int = 1 << 18

  let path: FilePath
  /// The descriptor in the table of `thread`.
  private let descriptor: Int32
  private let thread: FileThread
  /// Receives `writeError` when it occurs.
  private let reportWriteError: ErrorHandler
  /// The first error by which the file has lost output.
  private(set) var writeError: SystemError?
  /// The bytes that wait until the thread has written the earlier ones.
  private var buffer: [UInt8] = []
  /// The number of bytes in `buffer` and in the thread's jobs.
  private var unwrittenCount: Int = 0
  /// Since when `isFull` has been true without a write that finished; nil while the file is not full.
  private var fullSince: Instant?
  /// For how long the file was full during stalls that have ended.
  private(set) var blockedDuration: Duration = .zero
  private(set) var isClosed: Bool = false

  init(path: FilePath, descriptor: Int32, thread: FileThread, reportWriteError: @escaping ErrorHandler) {
    self.path = path
    self.descriptor = descriptor
    self.thread = thread
    self.reportWriteError = reportWriteError
  }

  var hasUnwrittenOutput: Bool { unwrittenCount > 0 }
  /// Whether the file lacks output, for now or for good.
  var isIncomplete: Bool { hasUnwrittenOutput || writeError != nil }
  /// Whether the caller should append nothing for now.
  var isFull: Bool { unwrittenCount >= Self.maxUnwrittenCount }
  /// Whether output waits for a stall now, which blocks a command that writes much, or uses the same file system.
  var isBlockedByStall: Bool { hasUnwrittenOutput && thread.stalledPath != nil }
  /// Whether the file is closed, or is not worth waiting for because the thread has stalled.
  var isClosedOrStalled: Bool { isClosed || thread.stalledPath != nil }

  /// Appends as many of the bytes as the file accepts; after an error, later bytes are tried all the same.
  func append(_ bytes: [UInt8]) {
    let isWriting = unwrittenCount > buffer.count
    buffer += bytes
    unwrittenCount += bytes.count
    if isFull, fullSince == nil { fullSince = .now }
    if !isWriting { writeBuffer() }
  }

  /// Writes the rest, syncs the file and its directory, and closes the file.
  ///
  /// The task is acked only after that, so that a power cut leaves no empty file of a task that is done.
  func close() {
    writeBuffer()
    thread.submit(on: path) { [descriptor] () -> SystemError? in
      // NFS sends the writes to its server at each close(2), and a side job would not notice a stall there.
      let duplicate = dup(descriptor)
      return duplicate < 0 || Glibc.close(duplicate) == 0 ? nil : SystemError(code: errno)
    } completion: { [self] error in
      if let error { record(error) }
    }
    thread.submitSideJob(on: path) { [descriptor, path] in
      let syncError: SystemError? = Self.sync(descriptor) ?? Self.syncDirectory(of: path)
      return Glibc.close(descriptor) == 0 ? syncError : SystemError(code: errno)
    } completion: { [self] error in
      isClosed = true
      if let error { record(error) }
    }
  }

  /// Closes and deletes a file whose process was not started; if that fails, only an empty file stays.
  func remove() {
    thread.submit(on: path) { [descriptor, path] in
      Glibc.close(descriptor)
      unsafe unlink(path.cString)
    } completion: { [self] in
      isClosed = true
    }
  }

  private func writeBuffer() {
    guard !buffer.isEmpty else { return }
    let bytes = exchange(&buffer, with: [])
    let startTime = Instant.now
    thread.submit(on: path) { [descriptor] in
      Result { () throws(SystemError) in try Files.write(bytes, to: descriptor) }
    } completion: { [self] result in
      if let fullSince, thread.lastStallEndTime >= startTime { blockedDuration += .now - fullSince }
      unwrittenCount -= bytes.count
      fullSince = isFull ? .now : nil
      if case .failure(let error) = result { record(error) }
      writeBuffer()
    }
  }

  private func record(_ error: SystemError) {
    guard writeError == nil else { return }
    writeError = error
    reportWriteError(path, error)
  }

  /// Syncs a file or a directory; a file system that cannot do that is no error.
  private static func sync(_ descriptor: Int32) -> SystemError? {
    fsync(descriptor) == 0 || [EINVAL, ENOTSUP].contains(errno) ? nil : SystemError(code: errno)
  }

  /// Syncs the directory that has the entry of a new file or directory.
  static func syncDirectory(of path: FilePath) -> SystemError? {
    let directory = unsafe open((path.parent ?? ".").cString, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    // A directory cannot be synced if the user may only write to it, or if a clean-up has moved it.
    guard directory >= 0 else { return [EACCES, ENOENT].contains(errno) ? nil : SystemError(code: errno) }
    defer { Glibc.close(directory) }
    return sync(directory)
  }
}
