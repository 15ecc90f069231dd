/// Removes the byte order mark from a stream of text, and converts the stream to UTF-8 if the mark is that of UTF-16.
///
/// A chunk may end anywhere. Invalid UTF-16 becomes invalid UTF-8, so that the caller has only one encoding to check.
struct UTF8Transcoder {
  private enum Encoding: Equatable {
    case undecided
    case unchanged
    case utf16(isBigEndian: Bool)
  }

  private static let maxMarkLength: Int = 4
  private static let invalidByte: UInt8 = 0xff

  private var encoding: Encoding = .undecided
  /// The beginning of a byte order mark or of a character.
  private var pendingBytes: [UInt8] = []
  private var ending: UTF16Ending = UTF16Ending()

  var isUTF16: Bool {
    if case .utf16 = encoding { true } else { false }
  }

  /// Returns the text that the next chunk completes; an empty chunk is the end of the stream.
  mutating func transcode(_ chunk: [UInt8]) -> [UInt8] {
    if encoding == .unchanged { return chunk }
    ending.append(chunk)
    var bytes = (pendingBytes + chunk)[...]
    pendingBytes = []
    if encoding == .undecided, bytes.count >= Self.maxMarkLength || chunk.isEmpty {
      encoding = Self.encoding(of: bytes)
      bytes = encoding == .unchanged ? TextEncoding.droppingByteOrderMark(bytes) : bytes.dropFirst(2)
    }
    switch encoding {
    case .undecided:
      pendingBytes = Array(bytes)
      return []
    case .unchanged:
      return Array(bytes)
    case .utf16(let isBigEndian):
      let text = Self.takeCharacters(fromUTF16: &bytes, isBigEndian: isBigEndian)
      pendingBytes = Array(bytes)
      guard chunk.isEmpty else { return text }
      // head(1) cuts its input after the first of the two bytes of a newline, which does no harm.
      let endsWithinCharacter = !bytes.isEmpty && bytes != [UInt8(ascii: "\n")]
      // Appended ASCII decodes to no line ending, so the caller has not completed the line that gets the invalid byte.
      let endsWithASCII = !isBigEndian && ending.isASCIILine
      return endsWithinCharacter || endsWithASCII ? text + [Self.invalidByte] : text
    }
  }

  private static func encoding(of start: ArraySlice<UInt8>) -> Encoding {
    if start.starts(with: [0xfe, 0xff]) { return .utf16(isBigEndian: true) }
    let isUTF32 = start.starts(with: [0xff, 0xfe, 0, 0])
    return start.starts(with: [0xff, 0xfe]) && !isUTF32 ? .utf16(isBigEndian: false) : .unchanged
  }

  /// Removes all complete characters from the bytes, and returns them in UTF-8.
  private static func takeCharacters(fromUTF16 bytes: inout ArraySlice<UInt8>, isBigEndian: Bool) -> [UInt8] {
    var units: [UInt16] = stride(from: bytes.startIndex, to: bytes.endIndex - 1, by: 2).map { index in
      let unit = (UInt16(bytes[index]) << 8) | UInt16(bytes[index + 1])
      return isBigEndian ? unit : unit.byteSwapped
    }
    if let last = units.last, UTF16.isLeadSurrogate(last) { units.removeLast() }
    bytes = bytes.dropFirst(2 * units.count)
    var text: [UInt8] = []
    var decoder = UTF16()
    var unread = units.makeIterator()
    while true {
      switch decoder.decode(&unread) {
      case .scalarValue(let scalar): UTF8.encode(scalar) { text.append($0) }
      case .error: text.append(invalidByte)
      case .emptyInput: return text
      }
    }
  }
}
