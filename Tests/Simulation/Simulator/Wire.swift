/// Reads the types of AMQP 0-9-1.
struct WireReader {
  private let bytes: ArraySlice<UInt8>
  private(set) var index: Int

  init(_ bytes: ArraySlice<UInt8>) { (self.bytes, index) = (bytes, bytes.startIndex) }

  var isAtEnd: Bool { index >= bytes.endIndex }

  mutating func number<Number: FixedWidthInteger>(_ type: Number.Type = Number.self) -> Number {
    var value: UInt64 = 0
    for _ in 0..<Number.bitWidth / 8 {
      value = value << 8 | UInt64(bytes[index])
      index += 1
    }
    return Number(truncatingIfNeeded: value)
  }
  mutating func take(_ count: Int) -> ArraySlice<UInt8> {
    defer { index += count }
    return bytes[index..<index + count]
  }
  mutating func skip(_ count: Int) { index += count }
  mutating func shortString() -> String { String(decoding: take(Int(number(UInt8.self))), as: UTF8.self) }
  mutating func longString() -> ArraySlice<UInt8> { take(Int(number(UInt32.self))) }

  /// A table whose values are texts: enough to compare them.
  mutating func table() -> [String: String] {
    var (fields, table) = (WireReader(longString()), [String: String]())
    while !fields.isAtEnd {
      let name = fields.shortString()
      table[name] = fields.value()
    }
    return table
  }

  private mutating func value() -> String {
    let kind = UnicodeScalar(number(UInt8.self))
    switch kind {
    case "t": return number(UInt8.self) == 0 ? "false" : "true"
    case "b", "B": return "\(number(Int8.self))"
    case "s", "u": return "\(number(Int16.self))"
    case "I", "i": return "\(number(Int32.self))"
    case "l", "L", "T": return "\(number(Int64.self))"
    case "S", "x": return String(decoding: longString(), as: UTF8.self)
    case "F": return table().sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }.joined(separator: ",")
    case "A":
      var (list, values) = (WireReader(longString()), [String]())
      while !list.isAtEnd { values.append(list.value()) }
      return values.joined(separator: " ")
    case "f": return "\(number(UInt32.self))"
    case "d": return "\(number(UInt64.self))"
    case "V": return ""
    default: fatalError("a field of type \(kind)")
    }
  }
}

/// Writes the types of AMQP 0-9-1.
struct WireWriter {
  private(set) var bytes: [UInt8] = []

  init() { bytes.reserveCapacity(128) }

  mutating func number(_ value: some FixedWidthInteger) {
    for shift in stride(from: value.bitWidth - 8, through: 0, by: -8) {
      bytes.append(UInt8(truncatingIfNeeded: value >> shift))
    }
  }
  mutating func shortString(_ text: String) {
    let text = text.utf8.prefix(255)
    bytes.append(UInt8(text.count))
    bytes += text
  }
  mutating func longString(_ text: some Collection<UInt8>) {
    number(UInt32(text.count))
    bytes += text
  }
  mutating func add(_ more: some Sequence<UInt8>) { bytes += more }
  /// A field of a table.
  mutating func field(_ name: String, _ type: UnicodeScalar, _ value: (inout WireWriter) -> Void) {
    shortString(name)
    number(UInt8(ascii: type))
    value(&self)
  }

  /// A frame, whose payload is written by `body`.
  mutating func frame(_ type: UInt8, _ channel: UInt16, _ body: (inout WireWriter) -> Void) {
    number(type)
    number(channel)
    let start = bytes.count
    number(UInt32(0))
    body(&self)
    let size = UInt32(bytes.count - start - 4)
    for place in 0..<4 { bytes[start + place] = UInt8(truncatingIfNeeded: size >> (24 - 8 * place)) }
    bytes.append(0xce)
  }
}

/// A method of AMQP, by its class and its number in it.
struct Method: Equatable {
  let classID: UInt16
  let methodID: UInt16

  init(_ classID: UInt16, _ methodID: UInt16) { (self.classID, self.methodID) = (classID, methodID) }
  static func ~= (pattern: Method, value: Method) -> Bool { pattern == value }

  // The connection.
  static let start = Method(10, 10), startOk = Method(10, 11), tune = Method(10, 30), tuneOk = Method(10, 31)
  static let open = Method(10, 40), openOk = Method(10, 41), close = Method(10, 50), closeOk = Method(10, 51)
  static let blocked = Method(10, 60), unblocked = Method(10, 61)
  // Channels, queues and messages.
  static let channelOpen = Method(20, 10), channelOpenOk = Method(20, 11)
  static let channelClose = Method(20, 40), channelCloseOk = Method(20, 41)
  static let declare = Method(50, 10), declareOk = Method(50, 11), bind = Method(50, 20),
    bindOk = Method(50, 21)
  static let purge = Method(50, 30), purgeOk = Method(50, 31), delete = Method(50, 40),
    deleteOk = Method(50, 41)
  static let prefetch = Method(60, 10), prefetchOk = Method(60, 11), consume = Method(60, 20),
    consumeOk = Method(60, 21)
  static let cancel = Method(60, 30), cancelOk = Method(60, 31), publish = Method(60, 40),
    basicReturn = Method(60, 50)
  static let deliver = Method(60, 60), get = Method(60, 70), getOk = Method(60, 71), getEmpty = Method(60, 72)
  static let ack = Method(60, 80), reject = Method(60, 90), nack = Method(60, 120)
  static let confirms = Method(85, 10), confirmsOk = Method(85, 11)
}

/// The properties of a message: kept as they were, but for what the broker changes.
struct Properties {
  /// In their order; a property's bit says what it is.
  private var fields: [(bit: UInt16, bytes: [UInt8])] = []
  private(set) var (replyTo, correlationID) = ("", "")
  private(set) var expiration: Time?
  /// Whether a restart of the broker may lose it.
  private(set) var isTransient = false

  private static let (headers, deliveryMode, replyTo, messageID): (UInt16, UInt16, UInt16, UInt16) = (
    13, 12, 9, 7
  )

  /// Those of a persistent message with this id.
  init(messageID: String) {
    fields = [(Self.deliveryMode, [2]), (Self.messageID, Self.shortString(messageID))]
  }

  init(_ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    let flags = reader.number(UInt16.self)
    isTransient = true
    for bit in (2...15).reversed() as ReversedCollection<ClosedRange<UInt16>> where flags & 1 << bit != 0 {
      let start = reader.index
      switch bit {
      case Self.headers: _ = reader.longString()
      case Self.deliveryMode: isTransient = reader.number(UInt8.self) != 2
      case 11: reader.skip(1)
      case 10: correlationID = reader.shortString()
      case Self.replyTo: replyTo = reader.shortString()
      case 8: expiration = Int64(reader.shortString()).map { Time(nanoseconds: $0 * 1_000_000) }
      case 6: reader.skip(8)
      default: _ = reader.shortString()
      }
      fields.append((bit, Array(payload[start..<reader.index])))
    }
  }

  private static func shortString(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + text.utf8 }

  mutating func setReplyTo(_ name: String) {
    replyTo = name
    for index in fields.indices where fields[index].bit == Self.replyTo {
      fields[index].bytes = Self.shortString(name)
    }
  }

  /// The headers as texts.
  var table: [String: String] {
    guard let headers = fields.first(where: { $0.bit == Self.headers }) else { return [:] }
    var reader = WireReader(headers.bytes[...])
    return reader.table()
  }

  /// Further routing keys.
  var ccKeys: [String] { table["CC"]?.split(separator: " ").map(String.init) ?? [] }

  /// Writes them with further headers.
  func write(to writer: inout WireWriter, adding more: [(name: String, value: HeaderValue)]) {
    var (flags, added) = (UInt16(0), WireWriter())
    for (name, value) in more {
      switch value {
      case .count(let count): added.field(name, "l") { $0.number(Int64(count)) }
      case .text(let text): added.field(name, "S") { $0.longString(text.utf8) }
      case .bytes(let type, let bytes): added.field(name, type) { $0.add(bytes) }
      }
    }
    var fields = fields
    if !more.isEmpty {
      if !fields.contains(where: { $0.bit == Self.headers }) {
        fields.insert(
          (Self.headers, [0, 0, 0, 0]), at: fields.firstIndex { $0.bit < Self.headers } ?? fields.count)
      }
      for index in fields.indices where fields[index].bit == Self.headers {
        var table = WireWriter()
        table.longString(fields[index].bytes.dropFirst(4) + added.bytes)
        fields[index].bytes = table.bytes
      }
    }
    for field in fields { flags |= 1 << field.bit }
    writer.number(flags)
    for field in fields { writer.add(field.bytes) }
  }
}

enum HeaderValue {
  case count(Int)
  case text(String)
  /// One that is written already, with its type.
  case bytes(UnicodeScalar, [UInt8])
}
