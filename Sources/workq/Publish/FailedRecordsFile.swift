internal import Glibc
internal import SystemSupport

/// The file of `--failed-to`, which receives the records that were not published, in the format of the input.
///
/// The file keeps its old contents until the first record of the input is read, so that a command that fails to start
/// does not destroy the failed records of the previous run.
struct FailedRecordsFile: ~Copyable {
  private static let permissionBits: mode_t = 0o777

  let path: FilePath
  private let descriptor: Int32
  private let delimiter: [UInt8]
  private var hasTruncated: Bool = false
  private var recordCount: Int = 0
  /// The errno of the first `write` or `fsync` that has failed.
  private var errorNumber: Int32?

  /// Opens or creates the file, or returns nil if `--failed-to` was not given.
  ///
  /// - Throws: A failure if the file cannot be written, or is one of the inputs.
  init?(_ input: InputSettings) throws(Failure) {
    guard let path = input.failedRecordsPath else { return nil }
    let descriptor = unsafe open(path.cString, O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else { throw Self.writeFailure(path: path, errorNumber: errno) }
    let inputs = (input.files + ["/dev/stdin"]).compactMap { Files.status(of: $0) }
    if let status = Files.status(of: descriptor), status.isRegularFile,
      inputs.contains(where: status.isSameFile)
    {
      Glibc.close(descriptor)
      throw Failure(.usage, message: "--failed-to '\(path)' is also an input, and would be overwritten")
    }
    self.path = path
    self.descriptor = descriptor
    delimiter = input.delimiter
  }

  /// Empties the file on the first call, and does nothing on later calls.
  ///
  /// A new file is renamed over the old file, because the input may be a pipe from a program that still reads the old
  /// file. If the path is a symbolic link or the replacement fails, the old file is truncated instead.
  mutating func truncateOnce() {
    guard !hasTruncated else { return }
    hasTruncated = true
    // A terminal or a pipe has a size of 0, like a file that is empty already.
    guard let oldStatus = Files.status(of: descriptor), oldStatus.st_size > 0 else { return }
    let isReplaced = pathNamesDirectly(inode: oldStatus.st_ino) && replaceWithEmptyFile(like: oldStatus)
    if !isReplaced { _ = ftruncate(descriptor, 0) }
  }

  /// Renames a new file over the old file, and returns whether `descriptor` refers to the new file now.
  private func replaceWithEmptyFile(like oldStatus: stat) -> Bool {
    let temporaryPath = FilePath("\(path).\(getpid())")
    let newFile = unsafe open(temporaryPath.cString, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard newFile >= 0 else { return false }
    defer { Glibc.close(newFile) }
    // Other users keep their access to the file, as far as this process is permitted to grant it.
    _ = fchown(newFile, oldStatus.st_uid, oldStatus.st_gid)
    _ = fchmod(newFile, oldStatus.st_mode & Self.permissionBits)
    if unsafe rename(temporaryPath.cString, path.cString) == 0, dup2(newFile, descriptor) >= 0 { return true }
    unsafe unlink(temporaryPath.cString)
    return false
  }

  /// Appends a record and the delimiter, unless an earlier write has failed.
  ///
  /// The header of a table is written with the first record, so that the file stays empty if nothing fails.
  mutating func write(_ record: [UInt8], below header: [UInt8]) {
    guard errorNumber == nil else { return }
    let prefix = recordCount == 0 ? header : []
    recordCount += 1
    let recordOffset = lseek(descriptor, 0, SEEK_CUR)
    errorNumber = StandardStreams.writeAll(prefix + record + delimiter, to: descriptor)
    // Remove what was written of the record, because that part would later be published as a different task.
    if errorNumber != nil { _ = ftruncate(descriptor, recordOffset) }
  }

  /// Flushes the records to the disk, and removes the file if it is empty.
  ///
  /// - Throws: A failure if some records could not be written.
  consuming func close() throws(Failure) {
    let status = Files.status(of: descriptor)
    let isRegularFile = status?.isRegularFile == true
    if isRegularFile, errorNumber == nil, fsync(descriptor) != 0 { errorNumber = errno }
    Glibc.close(descriptor)
    // A symbolic link is not removed, even if the file that it points to is empty.
    if isRegularFile, let status, status.st_size == 0, pathNamesDirectly(inode: status.st_ino) {
      unsafe unlink(path.cString)
    }
    if isRegularFile { syncDirectory() }
    if let errorNumber { throw Self.writeFailure(path: path, errorNumber: errorNumber) }
  }

  /// Makes the file's name, or its removal, survive a power cut.
  ///
  /// A refusal is ignored, because a directory need not be readable, and some file systems cannot sync one.
  private func syncDirectory() {
    let directory = unsafe open((path.parent ?? ".").cString, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { return }
    _ = fsync(directory)
    Glibc.close(directory)
  }

  /// Returns whether `path` is a directory entry for this inode, and not a symbolic link to it.
  private func pathNamesDirectly(inode: ino_t) -> Bool {
    var entryStatus = stat()
    return unsafe lstat(path.cString, &entryStatus) == 0 && entryStatus.st_ino == inode
  }

  private static func writeFailure(path: FilePath, errorNumber: Int32) -> Failure {
    let reason = SystemError(code: errorNumber).description
    return Failure(.cannotCreate, message: "cannot write the failed records to '\(path)': \(reason)")
  }
}
