/// The headers in a frame, made readable for rabbitmq-c: from 0.14 on, it refuses a frame with more than 100 levels,
/// and with that the connection.
@safe
struct HeaderFlattener {
  private static let maxDepth = 100
  /// Smaller frames cannot hold more levels.
  static let minDeepFrameSize = 5 * maxDepth

  private struct Malformed: Error {}

  private let frame: UnsafeMutableRawBufferPointer
  private var position = 0

  /// Turns tables and arrays below 100 levels into byte arrays, which have the same layout.
  ///
  /// - Parameter frame: a complete content header. A malformed one is left to the library, which says so.
  static func flatten(_ frame: UnsafeMutableRawBufferPointer) {
    var headers = unsafe HeaderFlattener(frame: frame)
    try? headers.flatten()
  }

  private init(frame: UnsafeMutableRawBufferPointer) {
    unsafe self.frame = frame
  }

  private mutating func flatten() throws(Malformed) {
    // The frame's type, channel and size, the class, the weight and the body's size.
    try skip(7 + 2 + 2 + 8)
    let flags = try readInteger(byteCount: 2)
    // The content type and the content encoding come before the headers.
    for flag in [0x8000, 0x4000] where flags & flag != 0 { try skip(readInteger(byteCount: 1)) }
    if flags & 0x2000 != 0 { try flatten(isTable: true, depth: 0) }
  }

  private mutating func flatten(isTable: Bool, depth: Int) throws(Malformed) {
    let size = try readInteger(byteCount: 4)
    let end = position + size
    while position < end {
      if isTable { try skip(readInteger(byteCount: 1)) }
      let start = position
      let type = try UInt8(readInteger(byteCount: 1))
      switch type {
      case UInt8(ascii: "A"), UInt8(ascii: "F"):
        if depth < Self.maxDepth {
          try flatten(isTable: type == UInt8(ascii: "F"), depth: depth + 1)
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

  private mutating func readInteger(byteCount size: Int) throws(Malformed) -> Int {
    let start = position
    try skip(size)
    return unsafe frame[start..<position].reduce(0) { $0 << 8 | Int($1) }
  }

  private mutating func skip(_ count: Int) throws(Malformed) {
    guard unsafe count <= frame.count - position else { throw Malformed() }
    position += count
  }
}
