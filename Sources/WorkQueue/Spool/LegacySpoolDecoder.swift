internal import AMQP
internal import SystemSupport

extension Envelope {
  /// Decodes an envelope from the field table in which workq 1.0 stored everything but the body.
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

/// Decodes the field tables in the spool files of workq 1.0.
///
/// Each value follows a letter for its type. Numbers are in network byte order, and a value of variable length follows
/// its length. The letters are RabbitMQ's, except that "O" stands for a long string that is not UTF-8. Only the types
/// that the `publish` of workq 1.0 could write are decoded. No length is trusted.
struct LegacySpoolDecoder {
  struct Malformed: Error {}

  private var remainingBytes: ArraySlice<UInt8>

  static func decode(_ bytes: [UInt8]) throws(Malformed) -> FieldTable {
    var decoder = LegacySpoolDecoder(remainingBytes: bytes[...])
    let table = try decoder.readTable()
    guard decoder.remainingBytes.isEmpty else { throw Malformed() }
    return table
  }

  private mutating func readInteger<Number: FixedWidthInteger>() throws(Malformed) -> Number {
    try readBytes(count: Number.bitWidth / 8).reduce(0) { ($0 << 8) | Number(truncatingIfNeeded: $1) }
  }

  private mutating func readTable() throws(Malformed) -> FieldTable {
    var table = FieldTable()
    let count: UInt32 = try readInteger()
    for _ in 0..<count {
      let name = try readText()
      table.entries.append(.init(name: name, value: try readValue()))
    }
    return table
  }

  private mutating func readArray() throws(Malformed) -> [FieldValue] {
    var values: [FieldValue] = []
    let count: UInt32 = try readInteger()
    for _ in 0..<count { values.append(try readValue()) }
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
    let length: UInt32 = try readInteger()
    return Array(try readBytes(count: Int(length)))
  }

  private mutating func readBytes(count: Int) throws(Malformed) -> ArraySlice<UInt8> {
    guard count <= remainingBytes.count else { throw Malformed() }
    defer { remainingBytes = remainingBytes.dropFirst(count) }
    return remainingBytes.prefix(count)
  }
}
