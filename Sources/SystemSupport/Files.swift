internal import CSystem
internal import Glibc

/// System calls for files and directories, for pipes, and for unnamed files, which leave nothing behind when they are closed.
package enum Files {
  /// The number of descriptors that `raiseDescriptorLimit(toHold:)` allows for the rest of the process.
  private static let spareDescriptorCount: Int = 64

  /// Creates a sealed memory file that contains `bytes`, and returns its descriptor.
  ///
  /// The file is safe as a command's stdin, because no process can change it.
  package static func makeSealedFile(containing bytes: [UInt8]) throws(SystemError) -> Int32 {
    let file = unsafe csystem_memory_file("workq task")
    guard file >= 0 else { throw SystemError(code: errno) }
    do throws(SystemError) { try write(bytes, to: file, at: 0) } catch {
      close(file)
      throw error
    }
    csystem_seal(file)
    return file
  }

  /// Writes all of `bytes`; with an `offset`, this uses pwrite(2), which does not move the file's own offset.
  package static func write(_ bytes: [UInt8], to file: Int32, at offset: Int? = nil) throws(SystemError) {
    var written = 0
    while written < bytes.count {
      let count = unsafe bytes[written...].withUnsafeBytes { unwritten in
        guard let offset else { return unsafe Glibc.write(file, unwritten.baseAddress, unwritten.count) }
        return unsafe pwrite(file, unwritten.baseAddress, unwritten.count, offset + written)
      }
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else { throw SystemError(code: errno) }
      written += count
    }
  }

  /// Returns whether the writable file system of `directory` has no block left that this user may use.
  package static func isDiskFull(_ directory: String) -> Bool {
    var disk = statvfs()
    guard unsafe statvfs(directory, &disk) == 0 else { return false }
    // A read-only file system has no free space either. It does not count as full, because `makeUnnamedFile` then
    // creates the file in memory.
    guard disk.f_blocks > 0, disk.f_flag & UInt(ST_RDONLY) == 0 else { return false }
    return (geteuid() == 0 ? disk.f_bfree : disk.f_bavail) == 0
  }

  /// Returns whether a directory is on an overlay file system, as the files of a container are outside its volumes.
  package static func isOnOverlay(_ directory: FilePath) -> Bool {
    unsafe csystem_is_overlay(directory.cString)
  }

  /// Creates an empty unnamed file on the file system of `directory`, or in memory if that fails.
  ///
  /// With `mayUnlink`, a file system without O_TMPFILE, such as overlayfs before Linux 6.10, gets a file that has a name
  /// for a moment.
  package static func makeUnnamedFile(in directory: String, mayUnlink: Bool = false) throws(SystemError)
    -> Int32
  {
    var file = unsafe csystem_unnamed_file(directory)
    if file < 0, mayUnlink {
      let path = "\(directory)/workq-\(UInt64.random(in: 0...UInt64.max))"
      file = unsafe open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
      if file >= 0 { unsafe unlink(path) }
    }
    if file < 0 { file = unsafe csystem_memory_file("workq output") }
    guard file >= 0 else { throw SystemError(code: errno) }
    return file
  }

  /// Reads up to `count` bytes with one read(2).
  ///
  /// The result is empty at the end of the input, and after any error, including `EAGAIN`.
  package static func read(_ count: Int, from descriptor: Int32) -> [UInt8] {
    unsafe withUnsafeTemporaryAllocation(of: UInt8.self, capacity: count) { buffer in
      var readCount: Int
      repeat {
        readCount = unsafe Glibc.read(descriptor, buffer.baseAddress, buffer.count)
      } while readCount < 0 && errno == EINTR
      return unsafe Array(buffer[..<max(readCount, 0)])
    }
  }

  /// Returns the bits `S_IFMT` of a file's mode; nil if stat(2) fails.
  package static func fileType(at path: FilePath) -> UInt32? {
    var status = stat()
    guard unsafe stat(path.cString, &status) == 0 else { return nil }
    return status.st_mode & S_IFMT
  }

  /// Returns the first bytes of a file; nil if the file cannot be opened.
  package static func readBeginning(of path: [CChar], maxCount: Int) -> [UInt8]? {
    let file = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    return read(maxCount, from: file)
  }

  /// Returns the names in a directory, in no particular order.
  package static func list(_ directory: FilePath) throws(SystemError) -> [String] {
    guard let stream = unsafe opendir(directory.cString) else { throw SystemError(code: errno) }
    defer { unsafe closedir(stream) }
    var names: [String] = []
    while true {
      errno = 0
      guard let entry = unsafe readdir(stream) else { break }
      unsafe names.append(
        withUnsafeBytes(of: &entry.pointee.d_name) { name in
          unsafe String(decoding: name.prefix { $0 != 0 }, as: UTF8.self)
        })
    }
    guard errno == 0 else { throw SystemError(code: errno) }
    return names
  }

  /// Raises the soft limit on open descriptors so that `count` of them fit, as far as the hard limit allows.
  ///
  /// Commands inherit the raised limit.
  package static func raiseDescriptorLimit(toHold count: Int) {
    var limit = rlimit()
    let needed = rlim_t(count + spareDescriptorCount)
    guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
    guard limit.rlim_cur < needed else { return }
    limit.rlim_cur = min(needed, limit.rlim_max)
    unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
  }

  /// Creates a pipe to or from a child process, in which only this process's end is non-blocking.
  ///
  /// That end is the read end, or the write end if `isChildInput` is true.
  package static func makePipe(isChildInput: Bool = false) throws(SystemError) -> (read: Int32, write: Int32)
  {
    var ends: [Int32] = [-1, -1]
    guard unsafe csystem_pipe(&ends) == 0 else { throw SystemError(code: errno) }
    _ = fcntl(ends[isChildInput ? 1 : 0], F_SETFL, O_NONBLOCK)
    return (ends[0], ends[1])
  }
}
