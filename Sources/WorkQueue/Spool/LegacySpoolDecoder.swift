internal import AMQP
internal import SystemSupport

extension Envelope {
  /// The envelope that 1.0 encoded in these bytes, without its body.
  ///
  /// The initializer fails if workq 1.0 cannot have written the bytes.
  init?(legacyEncoding bytes: [UInt8], body: [UInt8]) {
    guard let table = try? LegacySpoolDecoder.decode(bytes), let exchange = table["exchange"]?.text,
      let routingKey = table["routing_key"]?.text
    else { return nil }
    self.init(Message(body: body), exchange: exchange, routingKey: routingKey)
    for entry in table.entries where !["exchange", "routing_key"].contains(entry.name) {
      if entry.name == "delay" {
        guard case .array(let parts) = entry.value, parts.count == 2, case .int64(let seconds) = parts[0],
          case .int64(let attoseconds) = parts[1]
        else { return nil }
        delay = Duration(secondsComponent: seconds, attosecondsComponent: attoseconds)
      } else {
        let name = String(entry.name.map { $0 == "_" ? "-" : $0 })
        guard let property = Message.Properties.Property(rawValue: name) else { return nil }
        message.properties[property] = entry.value
        guard message.properties[property] != nil else { return nil }
      }
    }
  }
}

/// 1.0's encoding of field tables: a type's letter, then the value; numbers in network byte order, and
/// variable-length values after their length.
///
/// The letters are those of RabbitMQ, and "O" stands for a long string that is not UTF-8. Only the types that the
/// `publish` of workq 1.0 could write are decoded. No length is trusted.
struct LegacySpoolDecoder {
  struct Malformed: Error {}

  private var remainingBytes: ArraySlice<UInt8>

  static func decode(_ bytes: [UInt8]) throws(Malformed) -> FieldTable {
    var reader = LegacySpoolDecoder(remainingBytes: bytes[...])
    let table = try reader.readTable()
    guard reader.remainingBytes.isEmpty else { throw Malformed() }
    return table
  }

  private mutating func readInteger<Number: FixedWidthInteger>() throws(Malformed) -> Number {
    try readBytes(count: Number.bitWidth / 8).reduce(0) { $0 << 8 | Number(truncatingIfNeeded: $1) }
  }

  private mutating func readTable() throws(Malformed) -> FieldTable {
    var table = FieldTable()
    for _ in 0..<(try readInteger() as UInt32) {
      let name = try readText()
      table.entries.append(.init(name: name, value: try readValue()))
    }
    return table
  }

  private mutating func readArray() throws(Malformed) -> [FieldValue] {
    var values: [FieldValue] = []
    for _ in 0..<(try readInteger() as UInt32) { values.append(try readValue()) }
    return values
  }

  private mutating func readValue() throws(Malformed) -> FieldValue {
    switch Unicode.Scalar(try readInteger() as UInt8) {
    case "t": .boolean(try readBytes(count: 1) == [1])
    case "B": .uint8(try readInteger())
    case "l": .int64(try readInteger())
    case "d": .double(Double(bitPattern: try readInteger()))
    case "S": .text(try readText())
    case "O": .octets(try readLengthPrefixedBytes())
    case "A": .array(try readArray())
    case "T": .timestamp(try readInteger())
    case "F": .table(try readTable())
    case "V": .void
    default: throw Malformed()
    }
  }

  private mutating func readText() throws(Malformed) -> String {
    guard let text = String(validating: try readLengthPrefixedBytes(), as: UTF8.self) else {
      throw Malformed()
    }
    return text
  }

  private mutating func readLengthPrefixedBytes() throws(Malformed) -> [UInt8] {
    Array(try readBytes(count: Int(try readInteger() as UInt32)))
  }

  private mutating func readBytes(count: Int) throws(Malformed) -> ArraySlice<UInt8> {
    guard count <= remainingBytes.count else { throw Malformed() }
    defer { remainingBytes = remainingBytes.dropFirst(count) }
    return remainingBytes.prefix(count)
  }
}
