/// Reads the data types of AMQP 0-9-1 from the bytes of a frame.
struct WireReader {
  private let bytes: ArraySlice<UInt8>
  private(set) var index: Int

  init(_ bytes: ArraySlice<UInt8>) {
    self.bytes = bytes
    index = bytes.startIndex
  }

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

  /// Reads the class id and the method id at the start of a method frame.
  mutating func method() -> Method {
    let classID = number(UInt16.self)
    let methodID = number(UInt16.self)
    return Method(classID, methodID)
  }

  /// Skips the reserved short integer that is the first argument of many methods.
  mutating func skipReserved() { skip(2) }

  /// Reads the octet into which a method's Boolean arguments are packed.
  mutating func flags() -> MethodFlags { MethodFlags(bits: number(UInt8.self)) }

  /// Reads a field table, and converts its values to text, which is enough to compare them.
  mutating func table() -> [String: String] {
    var fields = WireReader(longString())
    var table: [String: String] = [:]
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
      var list = WireReader(longString())
      var values: [String] = []
      while !list.isAtEnd { values.append(list.value()) }
      return values.joined(separator: " ")
    case "f": return "\(number(UInt32.self))"
    case "d": return "\(number(UInt64.self))"
    case "V": return ""
    default: fatalError("a field of type \(kind)")
    }
  }
}

/// Writes the data types and frames of AMQP 0-9-1.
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

  mutating func method(_ method: Method) {
    number(method.classID)
    number(method.methodID)
  }

  /// Writes one field of a table, with the letter that identifies its type.
  mutating func field(_ name: String, _ type: UnicodeScalar, _ value: (inout WireWriter) -> Void) {
    shortString(name)
    number(UInt8(ascii: type))
    value(&self)
  }

  /// Writes a frame of a `FrameType`, whose payload `body` writes.
  mutating func frame(_ type: UInt8, on channel: UInt16, _ body: (inout WireWriter) -> Void) {
    number(type)
    number(channel)
    let sizeIndex = bytes.count
    number(UInt32(0))
    body(&self)
    let size = UInt32(bytes.count - sizeIndex - 4)
    for offset in 0..<4 { bytes[sizeIndex + offset] = UInt8(truncatingIfNeeded: size >> (24 - 8 * offset)) }
    bytes.append(Frame.end)
  }

  /// Writes a method frame, whose arguments `arguments` writes.
  mutating func methodFrame(_ method: Method, on channel: UInt16, _ arguments: (inout WireWriter) -> Void) {
    frame(FrameType.method, on: channel) { writer in
      writer.method(method)
      arguments(&writer)
    }
  }
}
