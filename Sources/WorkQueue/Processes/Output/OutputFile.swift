internal import Glibc
package import SystemSupport

/// The file in `--output-dir` to which workq appends the output of one process; workq never deletes it.
///
/// The command writes to a pipe and not to the file, because a script that opens `/dev/stdout` again would empty a file.
package final class OutputFile {
  typealias ErrorHandler = (FilePath, SystemError) -> Void

  let path: FilePath
  let descriptor: Int32
  /// Receives the first write error; nil after that.
  private var reportWriteError: ErrorHandler?

  /// Creates a directory with its parents, and checks that files can be created in it.
  ///
  /// - Returns: The absolute path, by which people who have another working directory find the files.
  package static func prepareDirectory(_ directory: FilePath) throws(SystemError) -> FilePath {
    try makeDirectories(directory)
    // The suffix makes the check fail for a regular file.
    guard unsafe access((directory + "/.").cString, W_OK | X_OK) == 0,
      let resolved = unsafe realpath(directory.cString, nil)
    else { throw SystemError(code: errno) }
    defer { unsafe free(resolved) }
    return unsafe FilePath(
      bytes: UnsafeBufferPointer(start: resolved, count: strlen(resolved)).map(UInt8.init(bitPattern:)))
  }

  private static func makeDirectories(_ directory: FilePath) throws(SystemError) {
    if unsafe access(directory.cString, F_OK) == 0 { return }
    guard errno == ENOENT, !directory.bytes.isEmpty else { throw SystemError(code: errno) }
    if let parent = directory.parent { try makeDirectories(parent) }
    guard unsafe mkdir(directory.cString, 0o777) == 0 || errno == EEXIST else {
      throw SystemError(code: errno)
    }
  }

  /// Creates a file with a new name, and the directory again if a clean-up has removed it.
  init(in directory: FilePath, taskName: String?, reportWriteError: @escaping ErrorHandler)
    throws(SystemError)
  {
    try Self.makeDirectories(directory)
    // An empty file often fits on a full disk, but the command would do its work, and its output would be lost.
    if Files.isDiskFull(directory.description) { throw SystemError(code: ENOSPC) }
    let path = directory + "/\(OutputFileName.make(taskName: taskName))"
    let descriptor = unsafe open(path.cString, O_WRONLY | O_CREAT | O_EXCL | O_APPEND | O_CLOEXEC, 0o666)
    guard descriptor >= 0 else { throw SystemError(code: errno) }
    self.path = path
    self.descriptor = descriptor
    self.reportWriteError = reportWriteError
  }

  deinit { close(descriptor) }

  /// Appends as many of the bytes as the file accepts; after an error, later bytes are tried all the same.
  func append(_ bytes: [UInt8]) {
    var unwritten = bytes[...]
    while !unwritten.isEmpty {
      let count = unsafe unwritten.withUnsafeBytes { unsafe write(descriptor, $0.baseAddress, $0.count) }
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else {
        let error = SystemError(code: errno)
        reportWriteError.take()?(path, error)
        return
      }
      unwritten = unwritten.dropFirst(count)
    }
  }
}
