internal import CRabbitMQ
internal import Glibc

/// Encodes frames with rabbitmq-c, and sends them.
///
/// 1. Frames are encoded back to back, so that one write sends many of them. rabbitmq-c itself needs three writes for
///    each message.
/// 2. Bytes that the transport does not accept stay in the writer, so no write blocks, even if the broker has stopped
///    reading.
/// 3. Large bodies are not copied.
struct FrameWriter {
  /// Whether `flush(to:)` got any further.
  enum FlushResult { case progressed, stalled }

  /// A part of a body that has at least this many bytes is sent without copying.
  private static let zeroCopyThreshold: Int = 16_384
  /// The size of `scratch` in bytes that is enough for the method and the properties of most messages.
  private static let initialScratchSize: Int = 4096

  /// The unsent bytes that precede `buffer`, which are parts of large bodies and the frames between them.
  private var segments: [ArraySlice<UInt8>] = []
  /// Small frames back to back, of which the first `bufferSentCount` bytes are sent.
  private var buffer: [UInt8] = []
  private var bufferSentCount: Int = 0
  /// The memory that holds the output of the latest `encode(operation:maxSize:_:)`.
  private(set) var scratch: [UInt8] = Array(repeating: 0, count: Self.initialScratchSize)
  /// The number of bytes that the transport has not accepted yet.
  var unsentByteCount: Int {
    let unsentInBuffer = buffer.count - bufferSentCount
    return segments.isEmpty ? unsentInBuffer : segments.reduce(unsentInBuffer) { $0 + $1.count }
  }
  /// The error that has ended writing, which the broker's remaining input may explain better.
  private(set) var failure: AMQPError?

  var isEmpty: Bool { unsentByteCount == 0 }

  // MARK: Frames

  mutating func append(_ bytes: some Collection<UInt8>) {
    buffer.append(contentsOf: bytes)
  }

  /// Appends a number in network byte order.
  private mutating func append(number: some FixedWidthInteger) {
    unsafe withUnsafeBytes(of: number.bigEndian) { unsafe buffer.append(contentsOf: $0) }
  }

  /// Appends a method frame; `fields` must point to rabbitmq-c's structure for the method `id`.
  mutating func appendMethod(
    _ id: amqp_method_number_t, on channel: UInt16, fields: UnsafeMutableRawPointer,
    operation: String = "send to the broker"
  ) throws(AMQPError) {
    let encodedSize = unsafe try encode(operation: operation) { unsafe amqp_encode_method(id, fields, $0) }
    beginFrame(type: UInt8(AMQP_FRAME_METHOD), channel: channel, size: FrameLayout.methodIDSize + encodedSize)
    append(number: id)
    endFrame(scratchByteCount: encodedSize)
  }

  /// Appends the method, header and body frames of a message, or appends nothing if it throws.
  mutating func appendPublish(
    _ method: inout amqp_basic_publish_t, properties: inout amqp_basic_properties_t, body: [UInt8],
    on channel: UInt16, frameMax: Int
  ) throws(AMQPError) {
    let originalCount = buffer.count
    do throws(AMQPError) {
      try unsafe appendMethod(
        AMQP_BASIC_PUBLISH_METHOD, on: channel, fields: &method, operation: AMQPError.publishOperation)
      try unsafe appendContentHeader(&properties, bodySize: body.count, on: channel, frameMax: frameMax)
    } catch {
      buffer.removeLast(buffer.count - originalCount)
      throw error
    }
    let maxPayloadSize = frameMax - FrameLayout.overhead
    for start in stride(from: 0, to: body.count, by: maxPayloadSize) {
      let end = min(start + maxPayloadSize, body.count)
      beginFrame(type: UInt8(AMQP_FRAME_BODY), channel: channel, size: end - start)
      append(body: body[start..<end])
      append(number: UInt8(AMQP_FRAME_END))
    }
  }

  private mutating func appendContentHeader(
    _ properties: inout amqp_basic_properties_t, bodySize: Int, on channel: UInt16, frameMax: Int
  ) throws(AMQPError) {
    let encodedSize = unsafe try encode(operation: AMQPError.publishOperation) {
      unsafe amqp_encode_properties(UInt16(AMQP_BASIC_CLASS), &properties, $0)
    }
    let payloadSize = FrameLayout.contentHeaderPrefixSize + encodedSize
    guard payloadSize <= frameMax - FrameLayout.overhead else {
      throw Self.headersTooLargeError(operation: AMQPError.publishOperation)
    }
    beginFrame(type: UInt8(AMQP_FRAME_HEADER), channel: channel, size: payloadSize)
    // The class is followed by the weight, which is always 0.
    append(number: UInt32(AMQP_BASIC_CLASS) << 16)
    append(number: UInt64(bodySize))
    endFrame(scratchByteCount: encodedSize)
  }

  mutating func appendHeartbeat() {
    beginFrame(type: UInt8(AMQP_FRAME_HEARTBEAT), channel: 0, size: 0)
    append(number: UInt8(AMQP_FRAME_END))
  }

  private mutating func beginFrame(type: UInt8, channel: UInt16, size: Int) {
    // The frame's prefix is assembled in the upper seven bytes of one word.
    let word = UInt64(type) << 56 | UInt64(channel) << 40 | UInt64(UInt32(size)) << 8
    unsafe withUnsafeBytes(of: word.bigEndian) {
      unsafe buffer.append(contentsOf: $0.prefix(FrameLayout.prefixSize))
    }
  }

  /// Appends the first bytes of `scratch` as the remainder of the payload, and then the frame-end octet.
  private mutating func endFrame(scratchByteCount: Int) {
    append(scratch[..<scratchByteCount])
    append(number: UInt8(AMQP_FRAME_END))
  }

  private mutating func append(body: ArraySlice<UInt8>) {
    guard body.count >= Self.zeroCopyThreshold else {
      append(body)
      return
    }
    if bufferSentCount < buffer.count { segments.append(buffer[bufferSentCount...]) }
    buffer = []
    bufferSentCount = 0
    segments.append(body)
  }

  /// Runs one of rabbitmq-c's encoders on `scratch`, which is enlarged up to `maxSize` bytes if necessary.
  ///
  /// - Returns: The number of bytes that the encoder has written.
  /// - Throws: `tooLarge` if the encoder fails at every size.
  mutating func encode(
    operation: String, maxSize: Int = Connection.defaultFrameMax, _ encoder: (amqp_bytes_t) -> Int32
  ) throws(AMQPError) -> Int {
    var status: Int32 = 0
    for size in [Self.initialScratchSize, Connection.defaultFrameMax, maxSize] {
      if scratch.count < size { scratch = [UInt8](repeating: 0, count: size) }
      status = unsafe scratch.withUnsafeMutableBytes {
        unsafe encoder(amqp_bytes_t(len: $0.count, bytes: $0.baseAddress))
      }
      if status >= 0 { return Int(status) }
    }
    throw Self.headersTooLargeError(operation: operation)
  }

  private static func headersTooLargeError(operation: String) -> AMQPError {
    AMQPError(.tooLarge, operation: operation, detail: "the headers are larger than a frame")
  }

  // MARK: Sending

  /// Writes as many bytes as the transport accepts.
  mutating func flush(to transport: inout Transport) -> FlushResult {
    let originalCount = unsentByteCount
    for index in segments.indices {
      let sentCount = send(segments[index], to: &transport, hasMore: true)
      segments[index] = segments[index].dropFirst(sentCount)
      guard segments[index].isEmpty else { break }
    }
    segments.removeAll(where: \.isEmpty)
    if segments.isEmpty {
      bufferSentCount += send(buffer[bufferSentCount...], to: &transport)
      // Sent bytes are also removed before the buffer is empty, because otherwise it would grow without limit if the
      // transport never accepted all of it.
      let isMostlySent = bufferSentCount > Self.zeroCopyThreshold && bufferSentCount > buffer.count / 2
      if bufferSentCount == buffer.count || isMostlySent {
        buffer.removeFirst(bufferSentCount)
        bufferSentCount = 0
      }
    }
    var didProgress = unsentByteCount < originalCount
    if transport.hasBufferedOutput {
      let result = transport.flush()
      if case .failed(let error) = result { failure = error }
      if result != .transferred(0) { didProgress = true }
    }
    return didProgress ? .progressed : .stalled
  }

  /// Writes `bytes` until the transport would block or fails, and returns the number of bytes that it has accepted.
  private mutating func send(
    _ bytes: ArraySlice<UInt8>, to transport: inout Transport, hasMore: Bool = false
  ) -> Int {
    var sent = 0
    unsafe bytes.withUnsafeBytes { buffer in
      while sent < buffer.count, failure == nil {
        switch unsafe transport.write(UnsafeRawBufferPointer(rebasing: buffer[sent...]), hasMore: hasMore) {
        case .transferred(let count): sent += count
        case .failed(let error): failure = error
        case .endOfStream:
          failure = AMQPError(
            .connectionLost, operation: "send to the broker", detail: "the broker closed the connection")
        case .wouldBlock: return
        }
      }
    }
    return sent
  }
}
