internal import AMQP
internal import SystemSupport

/// The file format of a segment, which detects any changed byte.
///
/// The file begins with a line that names the format's version and the number of bytes that follow. Each task is then a
/// record, which consists of a prefix of fixed size (`RecordLayout`) and three parts: `basic.publish` and the content
/// header in AMQP's encoding, and the body. The records of workq 1.0, which are version 1, can be read, too.
enum SpoolFile {
  /// The positions of the numbers in the prefix of a record, all of which are in network byte order.
  private struct RecordLayout {
    /// The checksum of everything that follows it in the record.
    static let checksumField: Range<Int> = 0..<4
    /// The delay in milliseconds, or `noDelay`; only version 2 has this field.
    static let delayField: Range<Int> = 20..<28
    static let noDelay: Int64 = -1

    /// The layout of workq 1.0, whose two parts are a field table and the body.
    static let legacy: RecordLayout = RecordLayout(version: 1, prefixSize: 16, lengthFields: [4..<8, 8..<16])
    static let current: RecordLayout = RecordLayout(
      version: 2, prefixSize: 28, lengthFields: [4..<8, 8..<12, 12..<20])

    let version: Int
    let prefixSize: Int
    /// The lengths of the parts that follow the prefix.
    let lengthFields: [Range<Int>]
  }

  /// The number of digits of the size in the first line, which gives that line a fixed length.
  private static let sizeDigitCount: Int = 20

  /// Returns the contents of a file in two pieces, which are the first line and the records.
  ///
  /// - Throws: An error of the kind `tooLarge` if AMQP cannot encode one of the envelopes.
  static func encode(_ envelopes: [Envelope]) throws(AMQPError) -> [[UInt8]] {
    var records: [UInt8] = []
    for envelope in envelopes {
      let body = envelope.message.body
      let encoded = try EncodedMessage(
        envelope.message, exchange: envelope.exchange, routingKey: envelope.routingKey)
      var metadata: [UInt8] = []
      metadata.append(number: UInt32(encoded.method.count))
      metadata.append(number: UInt32(encoded.header.count))
      metadata.append(number: UInt64(body.count))
      metadata.append(number: envelope.delay?.milliseconds ?? RecordLayout.noDelay)
      metadata += encoded.method + encoded.header
      records.append(number: checksum([metadata, body]))
      records += metadata
      records += body
    }
    return [firstLine(version: RecordLayout.current.version, size: records.count), records]
  }

  private static func firstLine(version: Int, size: Int) -> [UInt8] {
    Array("workq spool \(version), bytes: \(String(size).zeroPadded(to: sizeDigitCount))\n".utf8)
  }

  /// Decodes the envelopes in a file of `size` bytes.
  ///
  /// No length in the file is trusted beyond that size. The closure `read` returns the given number of the
  /// file's next bytes, or fewer at the end of the file.
  static func decode(
    _ path: FilePath, size: Int, read: (Int) throws(SpoolError) -> [UInt8]
  ) throws(SpoolError) -> [Envelope] {
    let lineLength = firstLine(version: RecordLayout.current.version, size: 0).count
    var remainingSize = size - lineLength
    let line = remainingSize < 0 ? [] : try read(lineLength)
    let layouts: [RecordLayout] = [.legacy, .current]
    guard let layout = layouts.first(where: { firstLine(version: $0.version, size: remainingSize) == line })
    else {
      throw SpoolError(path: path, detail: "it is not a spool file, or it is incomplete", isCorrupt: true)
    }
    var envelopes: [Envelope] = []
    while remainingSize > 0 {
      let taskName = "task \(envelopes.count + 1)"
      let prefix = try read(layout.prefixSize)
      guard prefix.count == layout.prefixSize else {
        throw SpoolError(path: path, detail: "\(taskName) is incomplete", isCorrupt: true)
      }
      remainingSize -= layout.prefixSize
      var parts: [[UInt8]] = []
      for field in layout.lengthFields {
        guard let length = Int(exactly: prefix.number(at: field)), length <= remainingSize else {
          throw SpoolError(path: path, detail: "the lengths of \(taskName) are wrong", isCorrupt: true)
        }
        parts.append(try read(length))
        remainingSize -= length
      }
      guard let envelope = decodeRecord(prefix: prefix, parts: parts, layout: layout) else {
        throw SpoolError(path: path, detail: "\(taskName) is damaged", isCorrupt: true)
      }
      envelopes.append(envelope)
    }
    return envelopes
  }

  /// Decodes one record, or returns nil if its checksum is wrong or its parts are malformed.
  private static func decodeRecord(prefix: [UInt8], parts: [[UInt8]], layout: RecordLayout) -> Envelope? {
    let checkedPrefix = Array(prefix.dropFirst(RecordLayout.checksumField.count))
    guard checksum([checkedPrefix] + parts) == prefix.number(at: RecordLayout.checksumField) else {
      return nil
    }
    if layout.version == RecordLayout.legacy.version {
      return Envelope(legacyEncoding: parts[0], body: parts[1])
    }
    let encoded = EncodedMessage(method: parts[0], header: parts[1])
    guard let decoded = encoded.decode(body: parts[2]) else { return nil }
    let delayMilliseconds = Int64(bitPattern: prefix.number(at: RecordLayout.delayField))
    return Envelope(
      decoded.message, exchange: decoded.exchange, routingKey: decoded.routingKey,
      delay: delayMilliseconds < 0 ? nil : .milliseconds(delayMilliseconds))
  }

  /// Returns the CRC-32 that gzip uses.
  ///
  /// This checksum detects every burst of up to 32 changed bits, and all but one in four billion other changes.
  static func checksum(_ parts: [[UInt8]]) -> UInt32 {
    let table = checksumTable
    var state = UInt32.max
    for part in parts {
      for byte in part { state = (state >> 8) ^ table[Int(UInt8(truncatingIfNeeded: state) ^ byte)] }
    }
    return ~state
  }

  /// The generator polynomial of CRC-32, with its bits reversed.
  private static let polynomial: UInt32 = 0xedb8_8320

  private static let checksumTable: [UInt32] = (0..<256).map { byte in
    (0..<8).reduce(UInt32(byte)) { sum, _ in (sum & 1) == 0 ? sum >> 1 : (sum >> 1) ^ polynomial }
  }
}

/// Reading and writing numbers in network byte order.
extension [UInt8] {
  fileprivate mutating func append(number: some FixedWidthInteger) {
    for shift in stride(from: number.bitWidth - 8, through: 0, by: -8) {
      append(UInt8(truncatingIfNeeded: number >> shift))
    }
  }

  fileprivate func number(at range: Range<Int>) -> UInt64 {
    self[range].reduce(0) { ($0 << 8) | UInt64($1) }
  }
}
