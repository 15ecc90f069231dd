internal import Glibc
internal import SystemSupport

/// What a command has written, until its task has ended: in memory, and from 64 KiB on in a file without a name.
///
/// The command itself gets a pipe, not the file: a script can open `/dev/stderr` again, and would overwrite the beginning.
final class CommandOutputBuffer {
  private static let maxSizeInMemory = 1 << 16

  private let temporaryDirectory: String
  private var bytes: [UInt8] = []
  /// Used when `bytes` is empty.
  private var fileDescriptor: Int32?
  private var size = 0
  /// Whether the rest was lost: the disk is full.
  private(set) var isTruncated = false

  /// For a disk, that of `directory`.
  init(temporaryDirectory directory: String) { self.temporaryDirectory = directory }

  deinit { if let file = fileDescriptor { close(file) } }

  func append(_ more: [UInt8]) {
    guard !isTruncated else { return }
    if fileDescriptor == nil, size + more.count <= Self.maxSizeInMemory {
      bytes += more
      size += more.count
      return
    }
    do throws(SystemError) {
      let file = try fileForAppending()
      try Files.write(more, to: file, at: size)
      size += more.count
    } catch { isTruncated = true }
  }

  /// Returns the file, which the first call creates and fills with the bytes in memory.
  private func fileForAppending() throws(SystemError) -> Int32 {
    if let file = fileDescriptor { return file }
    let newFile = try Files.makeUnnamedFile(in: temporaryDirectory)
    fileDescriptor = newFile
    try Files.write(bytes, to: newFile, at: 0)
    bytes = []
    return newFile
  }

  /// Whether it is text, by its beginning, and its last line has no newline.
  var lacksTrailingNewline: Bool {
    size > 0 && contents(from: size - 1, maxCount: 1) != [UInt8(ascii: "\n")]
      && !contents(from: 0, maxCount: 4096).contains(0)
  }

  /// At most `count` bytes, fewer at the end.
  func contents(from offset: Int, maxCount count: Int) -> [UInt8] {
    guard bytes.isEmpty, let file = fileDescriptor else {
      return Array(bytes.dropFirst(offset).prefix(count))
    }
    return unsafe Array(unsafeUninitializedCapacity: min(count, max(0, size - offset))) { buffer, filled in
      while filled < buffer.count {
        let read = unsafe pread(
          file, buffer.baseAddress.unsafelyUnwrapped + filled, buffer.count - filled, offset + filled)
        if read < 0 && errno == EINTR { continue }
        guard read > 0 else { return }
        filled += read
      }
    }
  }
}
