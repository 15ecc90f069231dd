internal import Glibc
internal import SystemSupport

/// Holds one output of a command until its task has ended, in memory up to 64 KiB and beyond that in an unnamed file.
///
/// The command writes to a pipe and not to the file, because a script that opens `/dev/stderr` again would overwrite
/// the beginning of a file.
final class CommandOutputBuffer {
  private static let maxSizeInMemory: Int = 1 << 16
  /// Output counts as text if this many bytes at its beginning contain no NUL.
  private static let textSampleSize: Int = 4096

  private let temporaryDirectory: String
  /// The output, until it has been written to the file.
  private var bytes: [UInt8] = []
  /// The file, which has the output if `bytes` is empty.
  private var fileDescriptor: Int32?
  private(set) var size: Int = 0
  /// Whether creating or writing the file has failed, as on a full disk, so that all later output is discarded.
  private(set) var isTruncated: Bool = false
  /// The number of bytes after which output is discarded because nobody would read it; that is not `isTruncated`.
  var maxSize: Int

  init(temporaryDirectory: String, maxSize: Int) {
    self.temporaryDirectory = temporaryDirectory
    self.maxSize = maxSize
  }

  deinit {
    if let fileDescriptor { close(fileDescriptor) }
  }

  func append(_ output: [UInt8]) {
    guard !isTruncated, size < maxSize else { return }
    let newBytes: [UInt8] = output.count <= maxSize - size ? output : Array(output.prefix(maxSize - size))
    if fileDescriptor == nil, size + newBytes.count <= Self.maxSizeInMemory {
      bytes += newBytes
      size += newBytes.count
      return
    }
    do throws(SystemError) {
      let file = try openFileIfNeeded()
      try Files.write(newBytes, to: file, at: size)
      size += newBytes.count
    } catch {
      isTruncated = true
    }
  }

  /// Returns the file, which the first call creates and fills with the bytes in memory.
  private func openFileIfNeeded() throws(SystemError) -> Int32 {
    if let fileDescriptor { return fileDescriptor }
    let newFile = try Files.makeUnnamedFile(in: temporaryDirectory)
    fileDescriptor = newFile
    try Files.write(bytes, to: newFile, at: 0)
    bytes = []
    return newFile
  }

  /// Whether the output is text whose last line has no newline.
  var lacksTrailingNewline: Bool {
    guard size > 0, contents(from: size - 1, maxCount: 1) != [UInt8(ascii: "\n")] else { return false }
    return !contents(from: 0, maxCount: Self.textSampleSize).contains(0)
  }

  /// Returns `maxCount` bytes from an offset, or fewer if the output ends before that.
  func contents(from offset: Int, maxCount: Int) -> [UInt8] {
    guard bytes.isEmpty, let file = fileDescriptor else {
      return Array(bytes.dropFirst(offset).prefix(maxCount))
    }
    let capacity = min(maxCount, max(0, size - offset))
    return unsafe Array(unsafeUninitializedCapacity: capacity) { buffer, filledCount in
      while filledCount < buffer.count {
        let readCount = unsafe pread(
          file, buffer.baseAddress.unsafelyUnwrapped + filledCount, buffer.count - filledCount,
          offset + filledCount)
        if readCount < 0 && errno == EINTR { continue }
        guard readCount > 0 else { return }
        filledCount += readCount
      }
    }
  }
}
