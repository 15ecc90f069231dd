internal import CRabbitMQ
internal import CSystem
internal import Glibc

/// Decodes a connection's bytes into frames, by rabbitmq-c.
///
/// The library owns a frame's memory, and reuses it in a later call of `next()`.
@safe
struct FrameReader: ~Copyable {
  /// A broker may exceed the negotiated frame size: it adds `x-death` to headers that already filled a frame.
  private static let maxFrameSize: Int32 = 262_144
  /// The library walks all channels to free memory, so this is not done for each small frame.
  private static let maxUnreleasedFrames = 64

  private let state: amqp_connection_state_t
  private let buffer: UnsafeMutableRawBufferPointer
  /// The bytes in the buffer that are not decoded yet.
  private var undecodedRange = 0..<0
  /// How many bytes at the buffer's start wait for the rest of their frame.
  private var partialFrameByteCount = 0
  /// How many bytes of the current frame the library does not have yet.
  private var remainingFrameByteCount = 0
  private var isTuned = false
  private var unreleasedFrameCount = 0

  init() {
    // Without memory, each allocation of Swift's own ends the program, too.
    guard let state = unsafe amqp_new_connection() else { fatalError("out of memory") }
    unsafe self.state = state
    unsafe buffer = .allocate(byteCount: Int(Self.maxFrameSize), alignment: 16)
  }

  deinit {
    unsafe amqp_destroy_connection(state)
    unsafe buffer.deallocate()
    // Later allocations would lie scattered in the room of these large buffers: on a bad network, a program that connects
    // again and again would keep more and more of it.
    malloc_trim(0)
  }

  /// Whether bytes have been read that are not decoded.
  var hasBufferedInput: Bool { !undecodedRange.isEmpty }

  /// The next complete frame in the buffer; nil when more bytes are needed.
  ///
  /// - Throws: `protocolViolation` for a malformed or too large frame.
  mutating func next() throws(AMQPError) -> amqp_frame_t? {
    if unreleasedFrameCount >= Self.maxUnreleasedFrames { releaseBuffers() }
    while !undecodedRange.isEmpty, remainingFrameByteCount > 0 || beginFrame() {
      var frame = unsafe amqp_frame_t()
      let start = unsafe buffer.baseAddress.unsafelyUnwrapped + undecodedRange.lowerBound
      let used = unsafe amqp_handle_input(
        state, amqp_bytes_t(len: undecodedRange.count, bytes: start), &frame)
      guard used > 0 else { throw AMQPError(libraryStatus: used, operation: "read from the broker") }
      undecodedRange = (undecodedRange.lowerBound + Int(used))..<undecodedRange.upperBound
      remainingFrameByteCount -= Int(used)
      guard unsafe frame.frame_type != 0 else { continue }
      try tuneIfNeeded()
      unreleasedFrameCount += unsafe frame.frame_type == UInt8(AMQP_FRAME_BODY) ? Self.maxUnreleasedFrames : 1
      return unsafe frame
    }
    if unreleasedFrameCount > 0 { releaseBuffers() }
    return nil
  }

  /// Reads more bytes; only when `next()` has returned nil.
  mutating func fill(from transport: inout Transport) -> Transport.IOResult {
    let result = unsafe transport.read(
      into: UnsafeMutableRawBufferPointer(rebasing: buffer[partialFrameByteCount...]))
    if case .transferred(let count) = result {
      (undecodedRange, partialFrameByteCount) = (0..<partialFrameByteCount + count, 0)
    }
    return result
  }

  /// Prepares the frame that begins in the buffer for the library.
  ///
  /// - Returns: false when more bytes are needed: a frame of headers is passed on whole.
  private mutating func beginFrame() -> Bool {
    let bytes = unsafe UnsafeMutableRawBufferPointer(rebasing: buffer[undecodedRange])
    if bytes.count >= 7 {
      let size = unsafe 8 + Int(UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 3, as: UInt32.self)))
      let isHeaders = unsafe bytes[0] == UInt8(AMQP_FRAME_HEADER)
      let mayBeDeep = unsafe isHeaders && (HeaderFlattener.minDeepFrameSize...buffer.count).contains(size)
      if !mayBeDeep || size <= bytes.count {
        if mayBeDeep {
          unsafe HeaderFlattener.flatten(UnsafeMutableRawBufferPointer(rebasing: bytes[..<size]))
        }
        remainingFrameByteCount = size
        return true
      }
    }
    unsafe buffer.copyMemory(from: UnsafeRawBufferPointer(bytes))
    (undecodedRange, partialFrameByteCount) = (0..<0, bytes.count)
    return false
  }

  /// The library accepts another maximum only after the first frame.
  private mutating func tuneIfNeeded() throws(AMQPError) {
    guard !isTuned else { return }
    isTuned = true
    let status = unsafe amqp_tune_connection(state, 0, Self.maxFrameSize, 0)
    guard status == AMQP_STATUS_OK.rawValue else {
      throw AMQPError(libraryStatus: status, operation: "log in")
    }
  }

  private mutating func releaseBuffers() {
    unsafe amqp_maybe_release_buffers(state)
    unreleasedFrameCount = 0
  }
}
