internal import Glibc
internal import SystemSupport

/// The file of `--failed-to`: records that were not published, ready to be published again.
///
/// It keeps its contents until the first record of the input is read.
struct FailedRecordsFile: ~Copyable {
  let path: FilePath
  private let descriptor: Int32
  private let delimiter: [UInt8]
  private var hasTruncated = false
  /// The errno of the first failure; 0 when there was none.
  private var errorNumber: Int32 = 0

  /// Opens the file, or creates it; nil without the option.
  ///
  /// - Throws: when it cannot be written, or is one of the inputs.
  init?(_ input: InputSettings) throws(Failure) {
    guard let path = input.failedRecordsPath else { return nil }
    let new = unsafe open(path.cString, O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
    guard new >= 0 else { throw Self.writeFailure(path: path, errorNumber: errno) }
    if (input.files + ["/dev/stdin"]).contains(where: { Self.isSameRegularFile($0, descriptor: new) }) {
      Glibc.close(new)
      throw Failure(.usage, message: "--failed-to '\(path)' is also an input, and would be overwritten")
    }
    self.path = path
    descriptor = new
    delimiter = input.delimiter
  }

  /// Empties the file, the first time.
  ///
  /// A new file takes its place: the input may be a pipe from a program that still reads the old one.
  mutating func truncateOnce() {
    guard !hasTruncated else { return }
    hasTruncated = true
    var (old, entry) = (stat(), stat())
    // A terminal or pipe has no length.
    guard unsafe fstat(descriptor, &old) == 0, old.st_size > 0 else { return }
    let isLink = unsafe lstat(path.cString, &entry) != 0 || entry.st_ino != old.st_ino
    let new = FilePath("\(path).\(getpid())")
    let file = isLink ? -1 : unsafe open(new.cString, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    defer { Glibc.close(file) }
    // Others keep their access as far as we may give it.
    _ = (fchown(file, old.st_uid, old.st_gid), fchmod(file, old.st_mode & 0o777))
    if file >= 0, unsafe rename(new.cString, path.cString) == 0, dup2(file, descriptor) >= 0 { return }
    if file >= 0 { unsafe unlink(new.cString) }
    _ = ftruncate(descriptor, 0)
  }

  mutating func write(_ record: [UInt8]) {
    guard errorNumber == 0 else { return }
    let end = lseek(descriptor, 0, SEEK_CUR)
    errorNumber = StandardStreams.write(record + delimiter, to: descriptor)
    // A part of a record would be another one.
    if errorNumber != 0 { _ = ftruncate(descriptor, end) }
  }

  /// Flushes the records to the disk, or removes the file if it is empty.
  ///
  /// - Throws: when some of them could not be written.
  consuming func close() throws(Failure) {
    var (status, entry) = (stat(), stat())
    let isFile = unsafe fstat(descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    if errorNumber == 0 && isFile && fsync(descriptor) != 0 { errorNumber = errno }
    Glibc.close(descriptor)
    // A link to another place stays.
    if isFile, status.st_size == 0, unsafe lstat(path.cString, &entry) == 0, entry.st_ino == status.st_ino {
      unsafe unlink(path.cString)
    }
    if errorNumber != 0 { throw Self.writeFailure(path: path, errorNumber: errorNumber) }
  }

  private static func writeFailure(path: FilePath, errorNumber code: Int32) -> Failure {
    let reason = unsafe String(cString: strerror(code))
    return Failure(.cannotCreate, message: "cannot write the failed records to '\(path)': \(reason)")
  }

  private static func isSameRegularFile(_ input: FilePath, descriptor: Int32) -> Bool {
    var (one, other) = (stat(), stat())
    guard unsafe stat(input.cString, &one) == 0, unsafe fstat(descriptor, &other) == 0
    else { return false }
    return one.st_dev == other.st_dev && one.st_ino == other.st_ino
      && one.st_mode & S_IFMT == S_IFREG
  }
}
