internal import AMQP
internal import SystemSupport

/// A segment's file format, which detects any changed byte.
///
/// A line names the format and the number of bytes that follow. Each task is a record: a checksum of the rest, three
/// lengths, the delay, and the three parts: `basic.publish` and the content header in AMQP's encoding, and the body.
/// 1.0's records can be read, too.
enum SpoolFile {
  /// The contents of a file for `envelopes`, in two pieces.
  ///
  /// - Throws: An error of the kind `tooLarge` if AMQP cannot encode one of the envelopes.
  static func encode(_ envelopes: [Envelope]) throws(AMQPError) -> [[UInt8]] {
    var tasks: [UInt8] = []
    for envelope in envelopes {
      let body = envelope.message.body
      let encoded = try EncodedMessage(
        envelope.message, exchange: envelope.exchange, routingKey: envelope.routingKey)
      var start: [UInt8] = []
      start.append(number: UInt32(encoded.method.count))
      start.append(number: UInt32(encoded.header.count))
      start.append(number: UInt64(body.count))
      start.append(number: envelope.delay?.milliseconds ?? -1)
      start += encoded.method + encoded.header
      tasks.append(number: checksum([start, body]))
      tasks += start
      tasks += body
    }
    return [header(version: 2, size: tasks.count), tasks]
  }

  private static func header(version: Int, size: Int) -> [UInt8] {
    let digits = String(size)
    let zeros = String(repeating: "0", count: 20 - digits.count)
    return Array("workq spool \(version), bytes: \(zeros)\(digits)\n".utf8)
  }

  /// Decodes the envelopes in a file of `size` bytes.
  ///
  /// No length in the file is trusted beyond that size. The closure `read` returns the given number of the
  /// file's next bytes, or fewer at the end of the file.
  static func decode(
    _ path: FilePath, size: Int, read: (Int) throws(SpoolError) -> [UInt8]
  ) throws(SpoolError) -> [Envelope] {
    var rest = size - header(version: 2, size: 0).count
    let first = rest < 0 ? [] : try read(size - rest)
    guard let version = [1, 2].first(where: { header(version: $0, size: rest) == first }) else {
      throw SpoolError(path: path, detail: "it is not a spool file, or it is incomplete", isCorrupt: true)
    }
    let startSize = version == 1 ? 16 : 28
    var envelopes: [Envelope] = []
    while rest > 0 {
      let task = "task \(envelopes.count + 1)"
      let start = try read(startSize)
      guard start.count == startSize else {
        throw SpoolError(path: path, detail: "\(task) is incomplete", isCorrupt: true)
      }
      rest -= startSize
      var parts: [[UInt8]] = []
      for place in version == 1 ? [4..<8, 8..<16] : [4..<8, 8..<12, 12..<20] {
        guard let length = Int(exactly: start.number(at: place)), length <= rest else {
          throw SpoolError(path: path, detail: "the lengths of \(task) are wrong", isCorrupt: true)
        }
        parts.append(try read(length))
        rest -= length
      }
      guard checksum([Array(start.dropFirst(4))] + parts) == start.number(at: 0..<4),
        let envelope = version == 1
          ? Envelope(legacyEncoding: parts[0], body: parts[1])
          : decodeEnvelope(parts: parts, delayMilliseconds: Int64(bitPattern: start.number(at: 20..<28)))
      else { throw SpoolError(path: path, detail: "\(task) is damaged", isCorrupt: true) }
      envelopes.append(envelope)
    }
    return envelopes
  }

  /// Decodes the method, the content header and the body of a record, or returns nil if they are malformed.
  private static func decodeEnvelope(parts: [[UInt8]], delayMilliseconds delay: Int64) -> Envelope? {
    let encoded = EncodedMessage(method: parts[0], header: parts[1])
    guard let it = encoded.decode(body: parts[2]) else { return nil }
    return Envelope(
      it.message, exchange: it.exchange, routingKey: it.routingKey,
      delay: delay < 0 ? nil : .milliseconds(delay))
  }

  /// Returns the CRC-32 that gzip uses.
  ///
  /// It detects every burst of up to 32 changed bits, and all but one in four billion other changes.
  static func checksum(_ parts: [[UInt8]]) -> UInt32 {
    let table = checksumTable
    var state = UInt32.max
    for part in parts {
      for byte in part { state = state >> 8 ^ table[Int(UInt8(truncatingIfNeeded: state) ^ byte)] }
    }
    return ~state
  }

  private static let checksumTable: [UInt32] = (0..<256).map { byte in
    (0..<8).reduce(UInt32(byte)) { sum, _ in sum & 1 == 0 ? sum >> 1 : sum >> 1 ^ 0xedb8_8320 }
  }
}

/// Numbers in network byte order.
extension [UInt8] {
  fileprivate mutating func append(number: some FixedWidthInteger) {
    for shift in stride(from: number.bitWidth - 8, through: 0, by: -8) {
      append(UInt8(truncatingIfNeeded: number >> shift))
    }
  }

  fileprivate func number(at place: Range<Int>) -> UInt64 {
    self[place].reduce(0) { $0 << 8 | UInt64($1) }
  }
}
