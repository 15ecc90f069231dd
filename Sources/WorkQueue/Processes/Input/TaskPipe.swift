internal import CSystem
internal import Glibc

/// The non-blocking pipe to the stdin of a resident command, with a buffer for the bytes that do not fit in the pipe.
final class TaskPipe {
  /// Tasks are added to the buffer until it has this many bytes.
  private static let bufferTargetSize: Int = 65_536
  /// An empty buffer is freed if its capacity exceeds this many bytes.
  private static let maxRetainedCapacity: Int = 1 << 20

  /// The write end of the pipe; nil after `close()`.
  private(set) var writeEnd: Int32?
  private var buffer: [UInt8] = []
  /// How many bytes at the beginning of `buffer` have been written to the pipe.
  private var writeOffset: Int = 0
  /// The number of bytes that have ever been appended.
  private(set) var appendedByteCount: Int = 0
  /// Whether write(2) has failed because the command has closed its stdin, or has exited.
  private(set) var hasNoReader: Bool = false

  /// Takes ownership of the write end of a non-blocking pipe.
  init(writeEnd: Int32) {
    self.writeEnd = writeEnd
  }

  deinit {
    close()
  }

  /// Whether the buffer has bytes that have not been written to the pipe.
  var hasUnsent: Bool { writeOffset < buffer.count }

  /// Whether another task may be appended, which it may not while the buffer is full or only partly written.
  var hasSpace: Bool {
    writeEnd != nil && !hasNoReader && writeOffset == 0 && buffer.count < Self.bufferTargetSize
  }

  /// The number of bytes that the command has read.
  ///
  /// After `close()`, the bytes that are still in the pipe count as read.
  var consumedByteCount: Int {
    let unreadCount = writeEnd.map { max(0, Int(csystem_unread($0))) } ?? 0
    return appendedByteCount - (buffer.count - writeOffset) - unreadCount
  }

  /// Lets `appendBytes` append to the buffer; nothing is written to the pipe until `flush()`.
  func append(_ appendBytes: (inout [UInt8]) -> Void) {
    let previousCount = buffer.count
    appendBytes(&buffer)
    appendedByteCount += buffer.count - previousCount
  }

  /// Calls `flush()` if the buffer has reached its target size.
  func flushIfFull() {
    if buffer.count >= Self.bufferTargetSize { flush() }
  }

  /// Writes as many bytes as the pipe accepts.
  func flush() {
    while hasUnsent, !hasNoReader, let writeEnd {
      let count = unsafe buffer[writeOffset...].withUnsafeBytes {
        unsafe write(writeEnd, $0.baseAddress, $0.count)
      }
      guard count >= 0 else {
        hasNoReader = errno != EAGAIN
        return
      }
      writeOffset += count
    }
    guard !hasUnsent else { return }
    writeOffset = 0
    if buffer.capacity > Self.maxRetainedCapacity {
      buffer = []
    } else {
      buffer.removeAll(keepingCapacity: true)
    }
  }

  /// Makes the event loop wait until the pipe loses its reader or, if there are unsent bytes, is writable.
  func watch(on loop: inout EventLoop) { loop.watch(writeEnd, forReading: false, forWriting: hasUnsent) }

  /// Returns whether the command has closed its stdin, given the descriptors that the event loop has found ready.
  func hasLostReader(_ ready: DescriptorSet) -> Bool {
    guard let writeEnd else { return hasNoReader }
    // Without unsent bytes, `watch(on:)` requests no event, so the descriptor is ready only if its reader is gone.
    return hasNoReader || (!hasUnsent && ready.contains(writeEnd))
  }

  /// Closes the write end, so that the command gets an end of file after the bytes that are in the pipe.
  func close() {
    if let descriptor = writeEnd.take() { _ = Glibc.close(descriptor) }
  }
}
