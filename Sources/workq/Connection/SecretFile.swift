internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// A file whose first line is a password, or a URL that may contain a password.
struct SecretFile {
  /// The permission bits that give the group or other users any access.
  private static let forbiddenModeBits: mode_t = 0o077
  /// The forbidden bits for a file that root owns, which the group may read, as is usual for the files of a service.
  private static let forbiddenModeBitsForRoot: mode_t = 0o027
  private static let rootUserID: uid_t = 0

  let path: FilePath
  /// The line of a file that cannot be read twice, such as the pipe of `--url-file <(pass show mq)`.
  private var cachedLine: String?
  private var hasReportedPermissions: Bool = false

  init(_ path: FilePath) { self.path = path }

  /// Whether the file, which has been read, may have another line later.
  ///
  /// systemd's credentials are copies from the start of the service, so a new password needs a restart.
  var canChange: Bool {
    let isCredential =
      Environment["CREDENTIALS_DIRECTORY"].map { path.description.hasPrefix("\($0)/") } ?? false
    return cachedLine == nil && !isCredential
  }

  /// Reads the first line, after checking that other users have no access to the file.
  ///
  /// A regular file is read on every call, and any other file only once. Loose permissions are accepted if this user
  /// cannot change them, as with the secrets that container engines mount. They are then reported once, with
  /// `--verbose`.
  ///
  /// - Throws: A `noInput` failure, whose message never quotes the file's contents.
  mutating func readFirstLine(console: Console) throws(Failure) -> String {
    if let cachedLine { return cachedLine }
    let status: stat? = Files.status(of: path)
    let forbiddenBits =
      status?.st_uid == Self.rootUserID ? Self.forbiddenModeBitsForRoot : Self.forbiddenModeBits
    if let status, status.isRegularFile, (status.st_mode & forbiddenBits) != 0 {
      guard !canChangePermissions(owner: status.st_uid) else {
        let word = Quoted.shellWord(path.description.hasPrefix("-") ? "./\(path)" : path.description)
        throw Failure(
          .noInput, message: "other users have access to the secret in '\(path)' (run: chmod 600 \(word))")
      }
      if !hasReportedPermissions {
        console.debug("other users have access to the secret in '\(path)', and you cannot change that")
      }
      hasReportedPermissions = true
    }
    var reader = RecordReader([.file(path)], delimiter: [UInt8(ascii: "\n")])
    var reading = reader.next()
    while case .wouldBlock(let descriptor) = reading, Signals.stopSignal == nil {
      RecordReader.wait(for: descriptor)
      reading = reader.next()
    }
    if case .unreadable(_, let error) = reading {
      throw Failure(ExitStatus(error.kind), message: error.fullDescription)
    }
    var line: [UInt8] = []
    if case .record(let bytes) = reading { line = bytes }
    if line.last == UInt8(ascii: "\r") { line.removeLast() }
    guard !line.isEmpty else { throw Failure(.noInput, message: "the first line of '\(path)' is empty") }
    guard let text = String(validating: line, as: UTF8.self), !line.contains(0) else {
      throw Failure(.noInput, message: "the first line of '\(path)' is not UTF-8 text")
    }
    if status?.isRegularFile != true { cachedLine = text }
    return text
  }

  /// Returns whether this user can change the permissions of the file, which belongs to `owner`.
  private func canChangePermissions(owner: uid_t) -> Bool {
    var fileSystem = statvfs()
    let isReadOnly =
      unsafe statvfs(path.cString, &fileSystem) == 0 && (fileSystem.f_flag & UInt(ST_RDONLY)) != 0
    return !isReadOnly && [Self.rootUserID, owner].contains(geteuid())
  }
}
