internal import AMQP
internal import SystemSupport

extension Envelope {
  /// The envelope that 1.0 encoded in these bytes, without its body.
  ///
  /// The initializer fails if workq 1.0 cannot have written the bytes.
  init?(former bytes: [UInt8], body: [UInt8]) {
    guard let table = try? FormerSpoolTable.decode(bytes), let exchange = table["exchange"]?.text,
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
struct FormerSpoolTable {
  struct Malformed: Error {}

  private var rest: ArraySlice<UInt8>

  static func decode(_ bytes: [UInt8]) throws(Malformed) -> FieldTable {
    var reader = FormerSpoolTable(rest: bytes[...])
    let table = try reader.table()
    guard reader.rest.isEmpty else { throw Malformed() }
    return table
  }

  private mutating func number<Number: FixedWidthInteger>() throws(Malformed) -> Number {
    try take(Number.bitWidth / 8).reduce(0) { $0 << 8 | Number(truncatingIfNeeded: $1) }
  }

  private mutating func table() throws(Malformed) -> FieldTable {
    var table = FieldTable()
    for _ in 0..<(try number() as UInt32) {
      let name = try text()
      table.entries.append(.init(name: name, value: try value()))
    }
    return table
  }

  private mutating func array() throws(Malformed) -> [FieldValue] {
    var values: [FieldValue] = []
    for _ in 0..<(try number() as UInt32) { values.append(try value()) }
    return values
  }

  private mutating func value() throws(Malformed) -> FieldValue {
    switch Unicode.Scalar(try number() as UInt8) {
    case "t": .boolean(try take(1) == [1])
    case "B": .uint8(try number())
    case "l": .int64(try number())
    case "d": .double(Double(bitPattern: try number()))
    case "S": .text(try text())
    case "O": .octets(try counted())
    case "A": .array(try array())
    case "T": .timestamp(try number())
    case "F": .table(try table())
    case "V": .void
    default: throw Malformed()
    }
  }

  private mutating func text() throws(Malformed) -> String {
    guard let text = String(validating: try counted(), as: UTF8.self) else { throw Malformed() }
    return text
  }

  private mutating func counted() throws(Malformed) -> [UInt8] {
    Array(try take(Int(try number() as UInt32)))
  }

  private mutating func take(_ count: Int) throws(Malformed) -> ArraySlice<UInt8> {
    guard count <= rest.count else { throw Malformed() }
    defer { rest = rest.dropFirst(count) }
    return rest.prefix(count)
  }
}
