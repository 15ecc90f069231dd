/// Rewrites deeply nested headers in a frame, so that rabbitmq-c can decode the frame.
///
/// From version 0.14 on, rabbitmq-c refuses a frame with more than 100 levels of tables and arrays, which would end the
/// connection (`FrameReaderTests`, `HostileTaskTests`).
@safe
struct HeaderFlattener {
  private static let maxDepth: Int = 100
  /// A smaller frame cannot be nested too deeply, because each level takes at least five bytes.
  static let minDeepFrameSize: Int = 5 * maxDepth

  // These are the bits of a content header's property flags.
  private static let contentTypeFlag: Int = 0x8000
  private static let contentEncodingFlag: Int = 0x4000
  private static let headersFlag: Int = 0x2000

  /// A value that contains other values; only the entries of a table have names.
  private enum Container { case table, array }

  private struct Malformed: Error {}

  private let frame: UnsafeMutableRawBufferPointer
  private var position: Int = 0

  /// Turns the tables and arrays that are nested deeper than 100 levels into byte arrays, which have the same layout.
  ///
  /// - Parameter frame: A complete header frame. If it is malformed, flattening stops, and the library reports the
  ///   error.
  static func flatten(_ frame: UnsafeMutableRawBufferPointer) {
    var flattener = unsafe HeaderFlattener(frame: frame)
    try? flattener.flatten()
  }

  private mutating func flatten() throws(Malformed) {
    try skip(FrameLayout.prefixSize + FrameLayout.contentHeaderPrefixSize)
    let flags = try readInteger(byteCount: 2)
    // The content type and the content encoding come before the headers.
    for flag in [Self.contentTypeFlag, Self.contentEncodingFlag] where flags & flag != 0 {
      try skip(readInteger(byteCount: 1))
    }
    if flags & Self.headersFlag != 0 { try flatten(.table, depth: 0) }
  }

  private mutating func flatten(_ container: Container, depth: Int) throws(Malformed) {
    let size = try readInteger(byteCount: 4)
    let end = position + size
    while position < end {
      if container == .table { try skip(readInteger(byteCount: 1)) }
      let start = position
      let type = try UInt8(readInteger(byteCount: 1))
      // In RabbitMQ's grammar, "A" is an array, "F" a table, "S" a long string and "x" a byte array. Each of them
      // begins with its size. All other types have a fixed size.
      switch type {
      case UInt8(ascii: "A"), UInt8(ascii: "F"):
        if depth < Self.maxDepth {
          try flatten(type == UInt8(ascii: "F") ? .table : .array, depth: depth + 1)
        } else {
          unsafe frame[start] = UInt8(ascii: "x")
          try skip(readInteger(byteCount: 4))
        }
      case UInt8(ascii: "S"), UInt8(ascii: "x"): try skip(readInteger(byteCount: 4))
      case UInt8(ascii: "V"): break
      case UInt8(ascii: "t"), UInt8(ascii: "b"), UInt8(ascii: "B"): try skip(1)
      case UInt8(ascii: "s"), UInt8(ascii: "u"): try skip(2)
      case UInt8(ascii: "I"), UInt8(ascii: "i"), UInt8(ascii: "f"): try skip(4)
      case UInt8(ascii: "D"): try skip(5)
      case UInt8(ascii: "l"), UInt8(ascii: "L"), UInt8(ascii: "d"), UInt8(ascii: "T"): try skip(8)
      default: throw Malformed()
      }
    }
  }

  /// Reads an unsigned integer in network byte order.
  private mutating func readInteger(byteCount: Int) throws(Malformed) -> Int {
    let start = position
    try skip(byteCount)
    return unsafe frame[start..<position].reduce(0) { $0 << 8 | Int($1) }
  }

  private mutating func skip(_ count: Int) throws(Malformed) {
    guard unsafe count <= frame.count - position else { throw Malformed() }
    position += count
  }
}
