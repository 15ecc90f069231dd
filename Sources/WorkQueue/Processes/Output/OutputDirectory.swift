internal import Glibc
package import SystemSupport

/// The directory of `--output-dir`, whose files are created, written and closed by a `FileThread`.
///
/// A process starts only when its file exists. The owner therefore asks `prepareFile(label:)` in each pass until the
/// file is there, and then takes it. The thread does one job after the other, so no process starts while a file stalls.
package final class OutputDirectory {
  /// The file for the next process.
  private final class NextFile {
    let label: String?
    /// Nil while the file is being created.
    var result: Result<OutputFile, SystemError>?
    /// Whether the file was asked for since the last `discardUnwantedFile()`.
    var isWanted: Bool = true

    init(label: String?) { self.label = label }
  }

  let thread: FileThread = FileThread()
  private let path: FilePath
  private let reportWriteError: OutputFile.ErrorHandler
  private var nextFile: NextFile?
  /// The files that `takeFile()` has returned, except those that were closed before its last call.
  private var takenFiles: [OutputFile] = []

  init(_ path: FilePath, reportWriteError: @escaping OutputFile.ErrorHandler) {
    self.path = path
    self.reportWriteError = reportWriteError
  }

  /// Whether the file for the next process is being created.
  var isCreatingFile: Bool { nextFile != nil && nextFile?.result == nil }
  /// The files that have not got all the output of their processes yet.
  var incompleteFiles: [FilePath] { takenFiles.filter(\.hasUnwrittenOutput).map(\.path) }

  /// Begins to create the file for the next process, unless that has begun.
  ///
  /// - Returns: Whether `takeFile()` has the file, or the reason why it cannot be created.
  func prepareFile(label: String?) -> Bool {
    if let nextFile, nextFile.label == label {
      nextFile.isWanted = true
      return nextFile.result != nil
    }
    discardNextFile()
    let file = NextFile(label: label)
    nextFile = file
    let filePath = path + "/\(OutputFileName.make(label: label))"
    thread.submit(on: filePath) { [path] in
      Result { () throws(SystemError) in try Self.createFile(filePath, in: path) }
    } completion: { [self] result in
      file.result = result.map {
        OutputFile(path: filePath, descriptor: $0, thread: thread, reportWriteError: reportWriteError)
      }
      if file !== nextFile, case .success(let unusedFile) = file.result { unusedFile.remove() }
    }
    return false
  }

  /// Returns the file that `prepareFile(label:)` has created.
  func takeFile() throws(RunResult) -> OutputFile {
    guard let result = nextFile.take()?.result else {
      preconditionFailure("a file is prepared before its process")
    }
    switch result {
    case .success(let file):
      takenFiles.removeAll(where: \.isClosed)
      takenFiles.append(file)
      return file
    case .failure(let error):
      throw .unrunnable("cannot create a file in '\(path)': \(error.description)", isTemporary: true)
    }
  }

  /// Removes the next file if it was not asked for since the last call, because its task has left without a run.
  func discardUnwantedFile() {
    if nextFile?.isWanted == false { discardNextFile() }
    nextFile?.isWanted = false
  }

  func discardNextFile() {
    if case .success(let file) = nextFile.take()?.result { file.remove() }
  }

  // MARK: System calls

  /// Creates a directory with its parents, and checks that files can be created in it; this blocks on a stalled mount.
  ///
  /// - Returns: The absolute path, by which people who have another working directory find the files.
  package static func prepare(_ directory: FilePath) throws(SystemError) -> FilePath {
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
    if let error = OutputFile.syncDirectory(of: directory) { throw error }
  }

  /// Creates a new file, and the directory again if a clean-up has removed it, and returns the file's descriptor.
  private static func createFile(_ path: FilePath, in directory: FilePath) throws(SystemError) -> Int32 {
    try makeDirectories(directory)
    // An empty file often fits on a full disk, but the command would do its work, and its output would be lost.
    if Files.isDiskFull(directory.description) { throw SystemError(code: ENOSPC) }
    let descriptor = unsafe open(path.cString, O_WRONLY | O_CREAT | O_EXCL | O_APPEND | O_CLOEXEC, 0o666)
    guard descriptor >= 0 else { throw SystemError(code: errno) }
    return descriptor
  }
}
