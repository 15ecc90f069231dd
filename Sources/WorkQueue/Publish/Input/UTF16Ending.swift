/// Follows the end of a stream of little-endian UTF-16, to notice lines of ASCII that a program has appended.
///
/// Such lines would decode as a few Chinese characters.
struct UTF16Ending {
  private static var newline: UInt8 { UInt8(ascii: "\n") }
  /// The ASCII characters from the tab to the last printable character.
  private static var asciiText: ClosedRange<UInt8> { UInt8(ascii: "\t")...UInt8(ascii: "~") }

  /// The number of bytes at the end that are ASCII text.
  private var asciiCount: Int = 0
  /// The two bytes before those bytes.
  private var bytesBeforeASCII: [UInt8] = []
  private var lastByte: UInt8 = 0

  /// Whether the stream so far ends with a newline of UTF-16, and then complete lines of ASCII.
  var isASCIILine: Bool {
    asciiCount > 2 && lastByte == Self.newline && bytesBeforeASCII == [Self.newline, 0]
  }

  mutating func append(_ chunk: [UInt8]) {
    if let index = chunk.lastIndex(where: { !Self.asciiText.contains($0) }) {
      bytesBeforeASCII = [index > 0 ? chunk[index - 1] : lastByte, chunk[index]]
      asciiCount = chunk.count - index - 1
    } else {
      asciiCount += chunk.count
    }
    lastByte = chunk.last ?? lastByte
  }
}
