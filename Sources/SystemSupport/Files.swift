internal import CSystem
internal import Glibc

/// Files without a name, which leave nothing behind.
package enum Files {
  /// A sealed file in memory with these bytes: safe as a program's stdin, because nobody can change it.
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

  /// Writes all bytes at this place; the file's own offset stays.
  package static func write(_ bytes: [UInt8], to file: Int32, at offset: Int) throws(SystemError) {
    var written = 0
    while written < bytes.count {
      let count = unsafe bytes[written...].withUnsafeBytes {
        unsafe pwrite(file, $0.baseAddress, $0.count, offset + written)
      }
      if count < 0 && errno == EINTR { continue }
      guard count >= 0 else { throw SystemError(code: errno) }
      written += count
    }
  }

  package static func isDiskFull(_ directory: String) -> Bool {
    var disk = statvfs()
    // One that can only be read has no space, and memory is used instead.
    guard unsafe statvfs(directory, &disk) == 0, disk.f_blocks > 0, disk.f_flag & UInt(ST_RDONLY) == 0
    else { return false }
    return (geteuid() == 0 ? disk.f_bfree : disk.f_bavail) == 0
  }

  /// An empty file, on the disk below `directory` if possible, else in memory.
  package static func makeUnnamedFile(in directory: String) throws(SystemError) -> Int32 {
    let file = unsafe csystem_unnamed_file(directory)
    if file >= 0 { return file }
    let memory = unsafe csystem_memory_file("workq output")
    guard memory >= 0 else { throw SystemError(code: errno) }
    return memory
  }

  /// Reads what is available, up to `count` bytes.
  package static func read(_ count: Int, from descriptor: Int32) -> [UInt8] {
    unsafe withUnsafeTemporaryAllocation(of: UInt8.self, capacity: count) { buffer in
      var count: Int
      repeat {
        count = unsafe Glibc.read(descriptor, buffer.baseAddress, buffer.count)
      } while count < 0 && errno == EINTR
      return unsafe Array(buffer[..<max(count, 0)])
    }
  }

  /// Raises the limit on open descriptors for this number of them, up to the hard limit; commands inherit it.
  package static func raiseDescriptorLimit(toHold count: Int) {
    var limit = rlimit()
    let needed = rlim_t(count + 64)
    guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0, limit.rlim_cur < needed
    else { return }
    limit.rlim_cur = min(needed, limit.rlim_max)
    unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
  }

  /// A pipe whose read end, or with `isInput` its write end, is non-blocking.
  package static func makePipe(isChildInput isInput: Bool = false) throws(SystemError) -> (
    read: Int32, write: Int32
  ) {
    var ends: [Int32] = [-1, -1]
    guard unsafe csystem_pipe(&ends) == 0 else { throw SystemError(code: errno) }
    _ = fcntl(ends[isInput ? 1 : 0], F_SETFL, O_NONBLOCK)
    return (ends[0], ends[1])
  }
}
