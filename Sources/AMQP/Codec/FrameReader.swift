internal import CRabbitMQ
internal import CSystem
internal import Glibc

/// Decodes a connection's bytes into frames with rabbitmq-c.
///
/// The library owns a frame's memory, and reuses it in a later call of `next()`.
@safe
final class FrameReader {
  /// The largest frame that is accepted, which is twice the largest size that workq negotiates.
  ///
  /// A broker may exceed the negotiated size, because it adds `x-death` to headers that may already fill a frame.
  private static let maxFrameSize: Int32 = 262_144
  /// The number of small frames after which the library's memory is released.
  ///
  /// It is not released after each frame, because the library walks all channels to do that.
  private static let maxUnreleasedFrames: Int = 64

  private let state: amqp_connection_state_t
  private let buffer: UnsafeMutableRawBufferPointer
  /// The bytes in the buffer that are not decoded yet.
  private var undecodedRange: Range<Int> = 0..<0
  /// The number of bytes at the start of the buffer that wait for the remainder of their frame.
  private var partialFrameByteCount: Int = 0
  /// The number of bytes of the current frame that have not been passed to the library yet.
  private var remainingFrameByteCount: Int = 0
  private var isTuned: Bool = false
  private var unreleasedFrameCount: Int = 0

  init() {
    // Swift's own allocations also end the program when there is no memory.
    guard let state = unsafe amqp_new_connection() else { fatalError("out of memory") }
    unsafe self.state = state
    unsafe buffer = .allocate(byteCount: Int(Self.maxFrameSize), alignment: 16)
  }

  deinit {
    unsafe amqp_destroy_connection(state)
    unsafe buffer.deallocate()
    // Return the memory of these large buffers to the system. Otherwise small allocations would be scattered over it,
    // and the heap of a process that keeps reconnecting on a bad network would keep growing.
    malloc_trim(0)
  }

  /// Whether bytes have been read that are not decoded.
  var hasBufferedInput: Bool { !undecodedRange.isEmpty }

  /// Decodes and returns the next frame in the buffer, or returns nil if more bytes are needed.
  ///
  /// - Throws: `protocolViolation` if the frame is malformed or too large.
  func next() throws(AMQPError) -> amqp_frame_t? {
    if unreleasedFrameCount >= Self.maxUnreleasedFrames { releaseBuffers() }
    while !undecodedRange.isEmpty {
      if remainingFrameByteCount <= 0 {
        guard let size = prepareNextFrame() else { break }
        remainingFrameByteCount = size
      }
      var frame = unsafe amqp_frame_t()
      let start = unsafe buffer.baseAddress.unsafelyUnwrapped + undecodedRange.lowerBound
      let consumedCount = unsafe amqp_handle_input(
        state, amqp_bytes_t(len: undecodedRange.count, bytes: start), &frame)
      guard consumedCount > 0 else {
        throw AMQPError(libraryStatus: consumedCount, operation: "read from the broker")
      }
      undecodedRange = (undecodedRange.lowerBound + Int(consumedCount))..<undecodedRange.upperBound
      remainingFrameByteCount -= Int(consumedCount)
      // The library reports the type 0 while the frame is incomplete.
      guard unsafe frame.frame_type != 0 else { continue }
      try tuneIfNeeded()
      // A body frame can be large, so its memory is released in the next call.
      unreleasedFrameCount += unsafe frame.frame_type == UInt8(AMQP_FRAME_BODY) ? Self.maxUnreleasedFrames : 1
      return unsafe frame
    }
    if unreleasedFrameCount > 0 { releaseBuffers() }
    return nil
  }

  /// Reads more bytes from the transport; this may only be called after `next()` has returned nil.
  func fill(from transport: inout Transport) -> Transport.IOResult {
    let result = unsafe transport.read(
      into: UnsafeMutableRawBufferPointer(rebasing: buffer[partialFrameByteCount...]))
    if case .transferred(let count) = result {
      undecodedRange = 0..<partialFrameByteCount + count
      partialFrameByteCount = 0
    }
    return result
  }

  /// Prepares the frame that begins at the undecoded bytes for the library, and returns its size.
  ///
  /// If more bytes are needed first, this moves the undecoded bytes to the start of the buffer, and returns nil. Most
  /// frames can be passed to the library in pieces, but `HeaderFlattener` needs a large header frame in one piece.
  private func prepareNextFrame() -> Int? {
    let bytes = unsafe UnsafeMutableRawBufferPointer(rebasing: buffer[undecodedRange])
    if bytes.count >= FrameLayout.prefixSize {
      let payloadSize = unsafe UInt32(
        bigEndian: bytes.loadUnaligned(fromByteOffset: FrameLayout.payloadSizeOffset, as: UInt32.self))
      let size = FrameLayout.overhead + Int(payloadSize)
      let isHeaderFrame = unsafe bytes[0] == UInt8(AMQP_FRAME_HEADER)
      let mayBeDeep = unsafe isHeaderFrame && (HeaderFlattener.minDeepFrameSize...buffer.count).contains(size)
      guard mayBeDeep else { return size }
      if size <= bytes.count {
        unsafe HeaderFlattener.flatten(UnsafeMutableRawBufferPointer(rebasing: bytes[..<size]))
        return size
      }
    }
    unsafe buffer.copyMemory(from: UnsafeRawBufferPointer(bytes))
    undecodedRange = 0..<0
    partialFrameByteCount = bytes.count
    return nil
  }

  /// Sets the library's maximum frame size, which the library allows only after it has decoded the first frame.
  private func tuneIfNeeded() throws(AMQPError) {
    guard !isTuned else { return }
    isTuned = true
    let status = unsafe amqp_tune_connection(state, 0, Self.maxFrameSize, 0)
    guard status == AMQP_STATUS_OK.rawValue else {
      throw AMQPError(libraryStatus: status, operation: "log in")
    }
  }

  private func releaseBuffers() {
    unsafe amqp_maybe_release_buffers(state)
    unreleasedFrameCount = 0
  }
}
