internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// A file with a secret in its first line: a password, or a URL with one.
struct SecretFile {
  let path: FilePath
  /// The line, if it cannot be read again: from a pipe ("--url-file <(pass show mq)").
  private var cachedLine: String?
  private var hasReportedPermissions = false

  init(_ path: FilePath) { self.path = path }

  /// Reads the first line of a file that other users cannot read, or of a pipe, once.
  ///
  /// The group may read a file that root owns, as for services. Where this user cannot change the permissions, as of
  /// the secrets that container engines mount, everybody may, and it is reported once (with `--verbose`).
  ///
  /// - Throws: `noInput` in one line, without the file's contents.
  mutating func readFirstLine(console: Console) throws(Failure) -> String {
    if let kept = cachedLine { return kept }
    var status = stat()
    let isFile = unsafe stat(path.cString, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    let tooMany: mode_t = status.st_uid == 0 ? 0o027 : 0o077
    if isFile && status.st_mode & tooMany != 0 {
      guard !canChangePermissions(owner: status.st_uid) else {
        let word = Quoted.shellWord(path.description)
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
    if !isFile { cachedLine = text }
    return text
  }

  /// Whether this user may change the permissions of the file, which belongs to `owner`.
  private func canChangePermissions(owner: uid_t) -> Bool {
    var system = statvfs()
    let isReadOnly =
      unsafe statvfs(path.cString, &system) == 0 && system.f_flag & UInt(ST_RDONLY) != 0
    return !isReadOnly && [0, owner].contains(geteuid())
  }
}
