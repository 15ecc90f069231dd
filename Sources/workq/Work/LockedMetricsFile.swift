internal import Glibc
internal import SystemSupport

/// The system calls for the file of `--metrics`, which may block, and belong in the jobs of one `FileThread`.
///
/// The file is replaced with rename(2), so a reader never sees a partly written file. A lock file beside it prevents
/// two workers from writing the same file.
struct LockedMetricsFile: Sendable {
  /// The mode of new files, which everybody may read.
  private static let fileMode: mode_t = 0o644

  private let path: FilePath

  /// Creates the file if it is missing, and locks it until the process exits.
  ///
  /// - Throws: A failure with exit status 73 if the file cannot be written, or another worker has locked it.
  init(_ givenPath: FilePath) throws(Failure) {
    path = try Self.createAndResolve(givenPath)
    let lockPath = path + ".lock"
    let lock = unsafe open(lockPath.cString, O_CREAT | O_RDWR | O_CLOEXEC, Self.fileMode)
    guard lock >= 0 else { throw Self.writeFailure(path: lockPath, errorNumber: errno) }
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
      close(lock)
      throw Self.writeFailure(
        path: path, reason: "another worker writes to it (use a different file for each worker)")
    }
  }

  /// Creates the file if it is missing, and returns its path with all symbolic links resolved.
  ///
  /// rename(2) would replace a symbolic link or a device itself. So a link is resolved, and a device is refused.
  private static func createAndResolve(_ path: FilePath) throws(Failure) -> FilePath {
    let status: stat? = Files.status(of: path)
    if let status, !status.isRegularFile {
      throw writeFailure(path: path, reason: "it is not a regular file")
    }
    let isNew = status == nil
    let descriptor = unsafe open(path.cString, O_CREAT | O_WRONLY | O_CLOEXEC, fileMode)
    guard descriptor >= 0 else { throw writeFailure(path: path, errorNumber: errno) }
    // The node exporter runs as another user, and must be able to read the file whatever the umask is.
    if isNew { fchmod(descriptor, fileMode) }
    close(descriptor)
    guard let target = unsafe realpath(path.cString, nil) else {
      throw writeFailure(path: path, errorNumber: errno)
    }
    defer { unsafe free(target) }
    return FilePath(unsafe String(cString: target))
  }

  func replaceContents(with bytes: [UInt8]) throws(Failure) {
    let temporaryPath = path + ".new"
    let descriptor = unsafe open(
      temporaryPath.cString, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, Self.fileMode)
    guard descriptor >= 0 else { throw Self.writeFailure(path: temporaryPath, errorNumber: errno) }
    copyPermissions(to: descriptor)
    let errorNumber = StandardStreams.writeAll(bytes, to: descriptor)
    close(descriptor)
    if let errorNumber { throw Self.writeFailure(path: temporaryPath, errorNumber: errorNumber) }
    guard unsafe rename(temporaryPath.cString, path.cString) == 0 else {
      throw Self.writeFailure(path: path, errorNumber: errno)
    }
  }

  /// Gives a new file the group and mode of the current file, so that the current readers keep their access.
  ///
  /// Errors are ignored, because this user may not be allowed to set the group.
  private func copyPermissions(to descriptor: Int32) {
    guard let status = Files.status(of: path) else { return }
    let unchangedOwner = uid_t.max
    _ = fchown(descriptor, unchangedOwner, status.st_gid)
    _ = fchmod(descriptor, status.st_mode & 0o777)
  }

  private static func writeFailure(path: FilePath, errorNumber: Int32) -> Failure {
    writeFailure(path: path, reason: SystemError(code: errorNumber).description)
  }

  private static func writeFailure(path: FilePath, reason: String) -> Failure {
    Failure(.cannotCreate, message: "cannot write metrics to '\(Quoted.escaped("\(path)"))': \(reason)")
  }
}
