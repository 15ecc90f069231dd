internal import CRabbitMQ
internal import Glibc

/// Encodes frames by rabbitmq-c, and sends them.
///
/// 1. Frames are encoded back to back, so that one write sends many; rabbitmq-c needs three writes per message.
/// 2. Bytes that the transport does not accept stay here: no write blocks, even if the broker has stopped reading.
/// 3. Large bodies are not copied.
struct FrameWriter {
  /// Bodies of at least this size, in bytes, are sent without copying.
  private static let zeroCopyThreshold = 16_384
  /// Enough for most messages' encoded frames, in bytes.
  private static let initialScratchSize = 4096

  /// Older than `small`, without the part that was sent.
  private var segments: [ArraySlice<UInt8>] = []
  /// Small frames back to back; the first `bufferSentCount` bytes are sent.
  private var buffer: [UInt8] = []
  private var bufferSentCount = 0
  /// What was encoded last.
  private(set) var scratch = [UInt8](repeating: 0, count: Self.initialScratchSize)
  /// Bytes that the transport has not accepted.
  var unsentByteCount: Int {
    let rest = buffer.count - bufferSentCount
    return segments.isEmpty ? rest : segments.reduce(rest) { $0 + $1.count }
  }
  /// The error that ended writing; what can still be read may explain it.
  private(set) var failure: AMQPError?

  var isEmpty: Bool { unsentByteCount == 0 }

  // MARK: Frames

  mutating func append(_ bytes: some Collection<UInt8>) {
    buffer.append(contentsOf: bytes)
  }

  /// A number in network byte order.
  private mutating func append(number: some FixedWidthInteger) {
    unsafe withUnsafeBytes(of: number.bigEndian) { unsafe buffer.append(contentsOf: $0) }
  }

  /// A method frame; `method` points to the library's structure for `id`.
  mutating func appendMethod(
    _ id: amqp_method_number_t, on channel: UInt16, fields method: UnsafeMutableRawPointer,
    operation: String = "send to the broker"
  ) throws(AMQPError) {
    let payload = unsafe try encode(operation: operation) { unsafe amqp_encode_method(id, method, $0) }
    beginFrame(type: UInt8(AMQP_FRAME_METHOD), channel: channel, size: 4 + payload)
    append(number: id)
    endFrame(scratchByteCount: payload)
  }

  /// A message: its method, header and body frames; all or nothing.
  mutating func appendPublish(
    _ method: inout amqp_basic_publish_t, properties: inout amqp_basic_properties_t, body: [UInt8],
    on channel: UInt16, frameMax: Int
  ) throws(AMQPError) {
    let before = buffer.count
    do throws(AMQPError) {
      try unsafe appendMethod(
        AMQP_BASIC_PUBLISH_METHOD, on: channel, fields: &method, operation: AMQPError.publishOperation)
      try unsafe appendContentHeader(&properties, bodySize: body.count, on: channel, frameMax: frameMax)
    } catch {
      buffer.removeLast(buffer.count - before)
      throw error
    }
    // A frame has seven bytes before its payload, and one after it.
    let piece = frameMax - 8
    for start in stride(from: 0, to: body.count, by: piece) {
      let end = min(start + piece, body.count)
      beginFrame(type: UInt8(AMQP_FRAME_BODY), channel: channel, size: end - start)
      append(body: body[start..<end])
      append(number: UInt8(AMQP_FRAME_END))
    }
  }

  /// A content header frame.
  private mutating func appendContentHeader(
    _ properties: inout amqp_basic_properties_t, bodySize: Int, on channel: UInt16, frameMax: Int
  ) throws(AMQPError) {
    let payload = unsafe try encode(operation: AMQPError.publishOperation) {
      unsafe amqp_encode_properties(UInt16(AMQP_BASIC_CLASS), &properties, $0)
    }
    guard 12 + payload <= frameMax - 8 else {
      throw Self.headersTooLargeError(operation: AMQPError.publishOperation)
    }
    beginFrame(type: UInt8(AMQP_FRAME_HEADER), channel: channel, size: 12 + payload)
    append(number: UInt32(AMQP_BASIC_CLASS) << 16)  // the class and its weight, which is 0
    append(number: UInt64(bodySize))
    endFrame(scratchByteCount: payload)
  }

  mutating func appendHeartbeat() {
    beginFrame(type: UInt8(AMQP_FRAME_HEARTBEAT), channel: 0, size: 0)
    append(number: UInt8(AMQP_FRAME_END))
  }

  private mutating func beginFrame(type: UInt8, channel: UInt16, size: Int) {
    // Seven bytes, the highest of a word of eight.
    let word = UInt64(type) << 56 | UInt64(channel) << 40 | UInt64(UInt32(size)) << 8
    unsafe withUnsafeBytes(of: word.bigEndian) { unsafe buffer.append(contentsOf: $0.prefix(7)) }
  }

  private mutating func endFrame(scratchByteCount encoded: Int) {
    append(scratch[..<encoded])
    append(number: UInt8(AMQP_FRAME_END))
  }

  private mutating func append(body: ArraySlice<UInt8>) {
    guard body.count >= Self.zeroCopyThreshold else { return append(body) }
    if bufferSentCount < buffer.count { segments.append(buffer[bufferSentCount...]) }
    (buffer, bufferSentCount) = ([], 0)
    segments.append(body)
  }

  /// Runs one of the library's encoders on the scratch memory, and enlarges it if necessary, up to `limit` bytes.
  ///
  /// - Returns: the number of bytes that it has written there.
  mutating func encode(
    operation: String, maxSize limit: Int = Connection.defaultFrameMax, _ encoder: (amqp_bytes_t) -> Int32
  ) throws(AMQPError) -> Int {
    var status: Int32 = 0
    for room in [Self.initialScratchSize, Connection.defaultFrameMax, limit] {
      if scratch.count < room { scratch = [UInt8](repeating: 0, count: room) }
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

  /// Writes as much as the transport accepts.
  ///
  /// - Returns: whether it accepted anything.
  mutating func flush(to transport: inout Transport) -> Bool {
    let before = unsentByteCount
    for index in segments.indices {
      segments[index] = segments[index].dropFirst(send(segments[index], to: &transport, hasMore: true))
      guard segments[index].isEmpty else { break }
    }
    segments.removeAll(where: \.isEmpty)
    if segments.isEmpty {
      bufferSentCount += send(buffer[bufferSentCount...], to: &transport)
      // A transport that never accepts everything must not make us keep all bytes that it has accepted.
      if bufferSentCount == buffer.count
        || bufferSentCount > Self.zeroCopyThreshold && bufferSentCount > buffer.count / 2
      {
        buffer.removeFirst(bufferSentCount)
        bufferSentCount = 0
      }
    }
    guard transport.hasBufferedOutput else { return unsentByteCount < before }
    let result = transport.flush()
    if case .failed(let error) = result { failure = error }
    return unsentByteCount < before || result != .transferred(0)
  }

  /// - Returns: how many bytes the transport accepted.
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
