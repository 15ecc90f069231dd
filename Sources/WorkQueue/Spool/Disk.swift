internal import CSystem
internal import Glibc
internal import SystemSupport

/// All system calls of a spool, in one place, so that a test can intercept each of them.
struct Disk {
  struct SystemCall: Equatable {
    enum Name {
      case access, list, lock, makeDirectory, open, read, remove, rename, status, sync, write
    }

    let name: Name
    let path: FilePath
    /// The new name, for a rename.
    var target: FilePath?
  }

  /// A hook that tests set, and that is called before each system call.
  ///
  /// If the hook returns an errno, the system call is not made, and fails with that errno.
  var intercept: (SystemCall) -> Int32? = { _ in nil }

  /// Returns the time of the wall clock, in nanoseconds since 1970.
  var wallClockNanoseconds: () -> UInt64 = { UInt64(clamping: csystem_realtime_nanoseconds()) }

  /// What fstat(2) reports about a file.
  struct FileStatus {
    /// The size in bytes, or nil unless the file is a regular file.
    let size: Int?
    /// The number of hard links, which is zero after the file has been removed.
    let linkCount: Int
  }

  /// A file that is closed when its owner releases it.
  struct OpenFile: ~Copyable {
    let path: FilePath
    fileprivate let descriptor: Int32

    deinit { close(descriptor) }
  }

  /// Opens a file, and follows a symbolic link only to a directory.
  ///
  /// A new file has mode 0600.
  func open(_ path: FilePath, flags: Int32) throws(FileError) -> OpenFile {
    let isDirectory = (flags & O_DIRECTORY) != 0
    let flags = flags | O_CLOEXEC | (isDirectory ? 0 : O_NOFOLLOW)
    let descriptor = try perform(.open, on: path) { unsafe Glibc.open(path.cString, flags, 0o600) }
    return OpenFile(path: path, descriptor: Int32(descriptor))
  }

  func write(_ bytes: [UInt8], to file: borrowing OpenFile) throws(FileError) {
    var unwritten = bytes[...]
    while !unwritten.isEmpty {
      let count = try perform(.write, on: file.path) {
        unsafe unwritten.withUnsafeBytes { unsafe Glibc.write(file.descriptor, $0.baseAddress, $0.count) }
      }
      unwritten = unwritten.dropFirst(count)
    }
  }

  /// Reads `count` bytes, or fewer if the file ends before that.
  func read(_ count: Int, from file: borrowing OpenFile) throws(FileError) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    var filled = 0
    while filled < count {
      let result = try perform(.read, on: file.path) {
        unsafe bytes.withUnsafeMutableBytes {
          let unfilled = unsafe UnsafeMutableRawBufferPointer(rebasing: $0[filled...])
          return unsafe Glibc.read(file.descriptor, unfilled.baseAddress, unfilled.count)
        }
      }
      if result == 0 { return Array(bytes[..<filled]) }
      filled += result
    }
    return bytes
  }

  /// Waits until everything written has reached the disk (fsync).
  func sync(_ file: borrowing OpenFile) throws(FileError) {
    try perform(.sync, on: file.path) { fsync(file.descriptor) }
  }

  /// Tries to lock the file with flock(2), and returns whether that has succeeded.
  ///
  /// Closing the file releases the lock.
  func tryLock(_ file: borrowing OpenFile) throws(FileError) -> Bool {
    try attempt(.lock, on: file.path, allowingErrno: EWOULDBLOCK) {
      flock(file.descriptor, LOCK_EX | LOCK_NB)
    }
  }

  func status(_ file: borrowing OpenFile) throws(FileError) -> FileStatus {
    var status = stat()
    try perform(.status, on: file.path) { unsafe fstat(file.descriptor, &status) }
    let isRegularFile = (status.st_mode & S_IFMT) == S_IFREG
    return FileStatus(size: isRegularFile ? Int(status.st_size) : nil, linkCount: Int(status.st_nlink))
  }

  func rename(_ path: FilePath, to target: FilePath) throws(FileError) {
    try perform(.rename, on: path, to: target) { unsafe Glibc.rename(path.cString, target.cString) }
  }

  func remove(_ path: FilePath) throws(FileError) {
    try perform(.remove, on: path) { unsafe unlink(path.cString) }
  }

  func exists(_ path: FilePath) throws(FileError) -> Bool {
    try attempt(.access, on: path, allowingErrno: ENOENT) { unsafe access(path.cString, F_OK) }
  }

  /// Creates a directory and its parents with mode 0700.
  ///
  /// Directories that exist are not changed.
  func makeDirectories(_ path: FilePath) throws(FileError) {
    if let parent = path.parent, try !exists(parent) { try makeDirectories(parent) }
    _ = try attempt(.makeDirectory, on: path, allowingErrno: EEXIST) { unsafe mkdir(path.cString, 0o700) }
  }

  /// Throws unless files can be listed, created and removed in the directory.
  func checkIsWritable(directory: FilePath) throws(FileError) {
    try perform(.access, on: directory) { unsafe access(directory.cString, R_OK | W_OK | X_OK) }
  }

  /// Waits until the directory's entries have reached the disk (fsync).
  func sync(directory: FilePath) throws(FileError) {
    try sync(try open(directory, flags: O_RDONLY | O_DIRECTORY))
  }

  /// Returns the names in a directory, in no particular order.
  func list(_ directory: FilePath) throws(FileError) -> [String] {
    var names: [String] = []
    try perform(.list, on: directory) {
      do throws(SystemError) {
        names = try Files.list(directory)
        return 0
      } catch {
        errno = error.code
        return -1
      }
    }
    return names
  }

  /// Makes a system call, repeats it after EINTR, and returns its result.
  ///
  /// The closure `body` makes the call, and returns a negative number if the call has failed and has set errno.
  @discardableResult
  private func perform<ReturnValue: SignedInteger>(
    _ name: SystemCall.Name, on path: FilePath, to target: FilePath? = nil, _ body: () -> ReturnValue
  ) throws(FileError) -> Int {
    while true {
      let code: Int32
      if let injectedCode = intercept(SystemCall(name: name, path: path, target: target)) {
        code = injectedCode
      } else {
        let result = Int(body())
        if result >= 0 { return result }
        code = errno
      }
      guard code == EINTR else { throw FileError(path: path, code: code) }
    }
  }

  /// Makes a system call that may fail with the errno `expected`, and returns whether the call has succeeded.
  private func attempt(
    _ name: SystemCall.Name, on path: FilePath, allowingErrno expected: Int32, _ body: () -> Int32
  ) throws(FileError) -> Bool {
    do throws(FileError) {
      try perform(name, on: path, body)
      return true
    } catch let error where error.code == expected {
      return false
    }
  }
}
