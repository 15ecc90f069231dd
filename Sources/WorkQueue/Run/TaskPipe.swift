internal import CSystem
internal import Glibc

/// The non-blocking pipe to the stdin of a resident command, with a buffer for what it does not accept yet.
final class TaskPipe {
  /// Number of bytes that are kept ready for the command.
  private static let readyBytes = 65_536
  /// A larger buffer is released when it is empty; in bytes.
  private static let largestKept = 1 << 20

  /// The write end; nil when it is closed.
  private(set) var writeEnd: Int32?
  private var bytes: [UInt8] = []
  /// How many of these bytes are written.
  private var sent = 0
  /// Number of bytes added so far.
  private(set) var added = 0
  /// Whether the command has closed its stdin, or has exited.
  private(set) var hasNoReader = false

  /// Takes ownership of the write end of a non-blocking pipe.
  init(_ writeEnd: Int32) {
    self.writeEnd = writeEnd
  }

  deinit {
    close()
  }

  private var isOpen: Bool { writeEnd != nil }
  /// Whether bytes wait to be written.
  var hasUnsent: Bool { sent < bytes.count }

  /// Whether another task may be added: not while the pipe accepts no more.
  var hasSpace: Bool {
    if bytes.count >= Self.readyBytes { flush() }
    return isOpen && !hasNoReader && sent == 0 && bytes.count < Self.readyBytes
  }

  /// Number of bytes that the command has read.
  var consumed: Int {
    let unreadCount = writeEnd.map { max(0, Int(csystem_unread($0))) } ?? 0
    return added - (bytes.count - sent) - unreadCount
  }

  /// Adds the bytes that `body` appends.
  func append(_ body: (inout [UInt8]) -> Void) {
    let before = bytes.count
    body(&bytes)
    added += bytes.count - before
  }

  /// Writes as many bytes as the pipe accepts.
  func flush() {
    while hasUnsent, !hasNoReader, let writeEnd {
      let count = unsafe bytes[sent...].withUnsafeBytes {
        unsafe write(writeEnd, $0.baseAddress, $0.count)
      }
      guard count >= 0 else {
        hasNoReader = errno != EAGAIN
        return
      }
      sent += count
    }
    guard !hasUnsent else { return }
    sent = 0
    if bytes.capacity > Self.largestKept { bytes = [] } else { bytes.removeAll(keepingCapacity: true) }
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
