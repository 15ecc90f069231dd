internal import CSystem
internal import Glibc

/// The non-blocking pipe to the stdin of a resident command, with a buffer for what it does not accept yet.
final class TaskPipe {
  /// Number of bytes that are kept ready for the command.
  private static let bufferTargetSize = 65_536
  /// A larger buffer is released when it is empty; in bytes.
  private static let maxRetainedCapacity = 1 << 20

  /// The write end; nil when it is closed.
  private(set) var writeEnd: Int32?
  private var buffer: [UInt8] = []
  /// How many of these bytes are written.
  private var writeOffset = 0
  /// Number of bytes added so far.
  private(set) var appendedByteCount = 0
  /// Whether the command has closed its stdin, or has exited.
  private(set) var hasNoReader = false

  /// Takes ownership of the write end of a non-blocking pipe.
  init(writeEnd: Int32) {
    self.writeEnd = writeEnd
  }

  deinit {
    close()
  }

  private var isOpen: Bool { writeEnd != nil }
  /// Whether bytes wait to be written.
  var hasUnsent: Bool { writeOffset < buffer.count }

  /// Whether another task may be added: not while the pipe accepts no more.
  var hasSpace: Bool {
    if buffer.count >= Self.bufferTargetSize { flush() }
    return isOpen && !hasNoReader && writeOffset == 0 && buffer.count < Self.bufferTargetSize
  }

  /// Number of bytes that the command has read.
  var consumedByteCount: Int {
    let unreadCount = writeEnd.map { max(0, Int(csystem_unread($0))) } ?? 0
    return appendedByteCount - (buffer.count - writeOffset) - unreadCount
  }

  /// Adds the bytes that `body` appends.
  func append(_ body: (inout [UInt8]) -> Void) {
    let before = buffer.count
    body(&buffer)
    appendedByteCount += buffer.count - before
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

  /// Waits until it accepts more, or has no reader any more.
  func watch(on loop: inout EventLoop) { loop.watch(writeEnd, forReading: false, forWriting: hasUnsent) }

  /// Whether the command reads no more, now that these are ready.
  func hasLostReader(_ ready: DescriptorSet) -> Bool {
    guard let writeEnd else { return hasNoReader }
    // What is ready and waits for nothing has ended.
    return hasNoReader || (!hasUnsent && ready.contains(writeEnd))
  }

  /// The command sees the end of its stdin when it has read everything.
  func close() {
    guard let descriptor = writeEnd.take() else { return }
    _ = Glibc.close(descriptor)
  }
}
