/// The properties of a message, which keep their encoded form except where the broker changes them.
struct Properties {
  /// The positions of properties in the flags of a content header.
  private enum Bit {
    static let all: ClosedRange<UInt16> = 2...15
    static let headers: UInt16 = 13
    static let deliveryMode: UInt16 = 12
    static let priority: UInt16 = 11
    static let correlationID: UInt16 = 10
    static let replyTo: UInt16 = 9
    static let expiration: UInt16 = 8
    static let messageID: UInt16 = 7
    static let timestamp: UInt16 = 6
  }

  private struct Field {
    let bit: UInt16
    var bytes: [UInt8]
  }

  private static let persistentDeliveryMode: UInt8 = 2

  /// The properties that are present, in their order on the wire.
  private var fields: [Field] = []
  private(set) var replyTo = ""
  private(set) var correlationID = ""
  private(set) var expiration: Time?
  /// Whether the message is not persistent, so that a restart of the broker may lose it.
  private(set) var isTransient = true

  /// Creates an empty set of properties.
  init() {}

  /// Creates the properties of a persistent message with an id, and perhaps a timestamp that never changes.
  init(messageID: String, isStamped: Bool = false) {
    isTransient = false
    fields = [
      Field(bit: Bit.deliveryMode, bytes: [Self.persistentDeliveryMode]),
      Field(bit: Bit.messageID, bytes: Self.shortString(messageID)),
    ]
    if isStamped { fields.append(Field(bit: Bit.timestamp, bytes: [0, 0, 0, 0, 0, 0, 0, 1])) }
  }

  /// Parses the flags and the property list of a content header.
  init(_ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    let flags = reader.number(UInt16.self)
    for bit in Bit.all.reversed() where flags & (1 << bit) != 0 {
      let start = reader.index
      switch bit {
      case Bit.headers: _ = reader.longString()
      case Bit.deliveryMode: isTransient = reader.number(UInt8.self) != Self.persistentDeliveryMode
      case Bit.priority: reader.skip(1)
      case Bit.correlationID: correlationID = reader.shortString()
      case Bit.replyTo: replyTo = reader.shortString()
      case Bit.expiration: expiration = Int64(reader.shortString()).map(Time.milliseconds)
      case Bit.timestamp: reader.skip(8)
      default: _ = reader.shortString()
      }
      fields.append(Field(bit: bit, bytes: Array(payload[start..<reader.index])))
    }
  }

  private static func shortString(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + text.utf8 }

  mutating func setReplyTo(_ name: String) {
    replyTo = name
    for index in fields.indices where fields[index].bit == Bit.replyTo {
      fields[index].bytes = Self.shortString(name)
    }
  }

  mutating func removeExpiration() {
    expiration = nil
    fields.removeAll { $0.bit == Bit.expiration }
  }

  /// The headers, with their values as text.
  var headers: [String: String] {
    guard let field = fields.first(where: { $0.bit == Bit.headers }) else { return [:] }
    var reader = WireReader(field.bytes[...])
    return reader.table()
  }

  /// The additional routing keys in the `CC` header.
  var ccKeys: [String] { headers["CC"]?.split(separator: " ").map(String.init) ?? [] }

  /// Writes the flags and the property list, with `extraHeaders` after the message's own headers.
  func write(to writer: inout WireWriter, adding extraHeaders: [(name: String, value: HeaderValue)]) {
    var added = WireWriter()
    for (name, value) in extraHeaders {
      switch value {
      case .count(let count): added.field(name, "l") { $0.number(Int64(count)) }
      case .text(let text): added.field(name, "S") { $0.longString(text.utf8) }
      case .encoded(let type, let bytes): added.field(name, type) { $0.add(bytes) }
      }
    }
    var fields = fields
    if !extraHeaders.isEmpty {
      // A table starts with its size in four bytes.
      let emptyTable: [UInt8] = [0, 0, 0, 0]
      if !fields.contains(where: { $0.bit == Bit.headers }) {
        let index = fields.firstIndex { $0.bit < Bit.headers } ?? fields.count
        fields.insert(Field(bit: Bit.headers, bytes: emptyTable), at: index)
      }
      for index in fields.indices where fields[index].bit == Bit.headers {
        var table = WireWriter()
        table.longString(fields[index].bytes.dropFirst(emptyTable.count) + added.bytes)
        fields[index].bytes = table.bytes
      }
    }
    var flags: UInt16 = 0
    for field in fields { flags |= 1 << field.bit }
    writer.number(flags)
    for field in fields { writer.add(field.bytes) }
  }
}

/// The value of a header that the broker adds to a message.
enum HeaderValue {
  case count(Int)
  case text(String)
  /// A value in its wire format, with the letter that identifies its type.
  case encoded(type: UnicodeScalar, [UInt8])
}
