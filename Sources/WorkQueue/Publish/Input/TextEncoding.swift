/// Recognises input that is not plain UTF-8 text: byte order marks, UTF-16 from Windows, and binary files.
package enum TextEncoding {
  private static var newline: UInt8 { UInt8(ascii: "\n") }

  private static let utf8ByteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]
  private static let utf32LittleEndianByteOrderMark: [UInt8] = [0xff, 0xfe, 0, 0]
  /// The first bytes of each format that is not UTF-8 text, with its name and how to get text from it.
  ///
  /// UTF-32 is first, because one of its byte order marks begins like a mark of UTF-16.
  private static let fileSignatures: [(bytes: [UInt8], reason: String)] = [
    (bytes: utf32LittleEndianByteOrderMark, reason: reason(forEncoding: "UTF-32")),
    (bytes: [0, 0, 0xfe, 0xff], reason: reason(forEncoding: "UTF-32")),
    (bytes: [0xff, 0xfe], reason: reason(forEncoding: "UTF-16")),
    (bytes: [0xfe, 0xff], reason: reason(forEncoding: "UTF-16")),
    (bytes: [0x1f, 0x8b], reason: "gzip data: unpack it with zcat"),
    (bytes: [0x28, 0xb5, 0x2f, 0xfd], reason: "zstd data: unpack it with zstdcat"),
    (bytes: [0xfd, 0x37, 0x7a, 0x58, 0x5a, 0], reason: "xz data: unpack it with xzcat"),
    (bytes: Array("BZh".utf8) + [0x39, 0x31, 0x41, 0x59], reason: "bzip2 data: unpack it with bzcat"),
    (
      bytes: Array("PK".utf8) + [3, 4], reason: "a workbook, a document or another zip file: save it as text"
    ),
    (bytes: [0xd0, 0xcf, 0x11, 0xe0], reason: "a workbook or a document: save it as text"),
    (bytes: Array("%PDF-".utf8), reason: "a PDF: convert it with pdftotext"),
  ]

  /// Returns the text without a leading byte order mark of UTF-8.
  package static func droppingByteOrderMark(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    guard text.first == 0xef, text.starts(with: utf8ByteOrderMark) else { return text }
    return text.dropFirst(utf8ByteOrderMark.count)
  }

  /// Converts an input that begins with a byte order mark of UTF-16 to UTF-8.
  ///
  /// - Returns: The text in UTF-8, or the unchanged bytes if they are UTF-32; nil if the input does not continue as
  ///   UTF-16.
  static func transcodeToUTF8(utf16 input: [UInt8]) -> [UInt8]? {
    if input.starts(with: utf32LittleEndianByteOrderMark) { return input }
    let isBigEndian = input[0] == 0xfe
    var ending = UTF16Ending()
    ending.append(input)
    if !isBigEndian, ending.isASCIILine { return nil }
    // head(1) cuts the input after the first of the two bytes of a newline.
    let lacksHalfOfNewline = !input.count.isMultiple(of: 2) && input.last == newline
    let bytes = lacksHalfOfNewline ? input + [0] : input
    guard bytes.count.isMultiple(of: 2) else { return nil }
    let units = stride(from: 0, to: bytes.count, by: 2).map { index in
      let unit = (UInt16(bytes[index]) << 8) | UInt16(bytes[index + 1])
      return isBigEndian ? unit : unit.byteSwapped
    }
    return String(validating: units, as: UTF16.self).map { Array($0.utf8) }
  }

  /// Returns why an input that begins with this line cannot be read as UTF-8, or nil if it can.
  package static func unreadableReason(firstLine line: [UInt8]) -> String? {
    if let signature = fileSignatures.first(where: { line.starts(with: $0.bytes) }) {
      return signature.reason
    }
    // sort(1) takes the NUL of the last newline of UTF-16 for a line, and puts it first.
    return isUTF16(line) || line == [0] ? reason(forEncoding: "UTF-16") : nil
  }

  private static func reason(forEncoding encoding: String) -> String {
    "\(encoding) text: convert it, for example with iconv -f \(encoding) -t UTF-8"
  }

  /// Returns whether a line is UTF-16, which PowerShell appends to a file of any encoding.
  ///
  /// Such a line begins with a byte order mark, or it is ASCII text in which exactly every second byte is NUL.
  package static func isUTF16(_ line: [UInt8]) -> Bool {
    guard line.count >= 4 else { return false }
    if line[0] >= 0xfe { return line[1] >= 0xfe && line[1] != line[0] }
    let startsWithNUL = line[0] == 0
    guard startsWithNUL != (line[1] == 0) else { return false }
    // A line that starts with a NUL also contains the NUL of a newline, so its length is odd.
    guard line.count.isMultiple(of: 2) != startsWithNUL else { return false }
    return line.indices.allSatisfy { index in
      let mustBeNUL = index.isMultiple(of: 2) == startsWithNUL
      return (line[index] == 0) == mustBeNUL
    }
  }
}
