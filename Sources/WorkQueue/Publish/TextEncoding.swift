/// What text files begin with on Windows, and how other data than text in UTF-8 is recognised.
package enum TextEncoding {
  private static let utf8ByteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]
  private static let otherByteOrderMarks: [(bytes: [UInt8], name: String)] = [
    ([0xff, 0xfe, 0, 0], "UTF-32"), ([0, 0, 0xfe, 0xff], "UTF-32"), ([0xff, 0xfe], "UTF-16"),
    ([0xfe, 0xff], "UTF-16"),
  ]
  /// What files begin with that are no text, and how their text is had.
  private static let binaryFileSignatures: [(bytes: [UInt8], objection: String)] = [
    ([0x1f, 0x8b], "gzip data: unpack it with zcat"),
    ([0x28, 0xb5, 0x2f, 0xfd], "zstd data: unpack it with zstdcat"),
    ([0xfd, 0x37, 0x7a, 0x58, 0x5a, 0], "xz data: unpack it with xzcat"),
    (Array("BZh".utf8) + [0x39, 0x31, 0x41, 0x59], "bzip2 data: unpack it with bzcat"),
    (Array("PK".utf8) + [3, 4], "a workbook, a document or another zip file: save it as text"),
    ([0xd0, 0xcf, 0x11, 0xe0], "a workbook or a document: save it as text"),
    (Array("%PDF-".utf8), "a PDF: convert it with pdftotext"),
  ]

  package static func droppingByteOrderMark(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    text.first == 0xef && text.starts(with: utf8ByteOrderMark)
      ? text.dropFirst(utf8ByteOrderMark.count) : text
  }

  /// The text of a list that begins with the mark of UTF-16, or the same bytes if they are UTF-32; nil when it goes on as
  /// something else.
  static func transcodeToUTF8(utf16 list: [UInt8]) -> [UInt8]? {
    if list.starts(with: [0xff, 0xfe, 0, 0]) { return list }
    let isBigEndian = list[0] == 0xfe
    // A line in ASCII that a program has added would be a few Chinese characters.
    let ascii = list.reversed().prefix { (9..<0x7f).contains($0) }
    let isAdded = ascii.count > 2 && ascii.first == 10 && list.dropLast(ascii.count).suffix(2) == [10, 0]
    // head(1) cuts at the first byte of a newline.
    let bytes = list.count.isMultiple(of: 2) || list.last != 10 ? list : list + [0]
    guard bytes.count.isMultiple(of: 2), isBigEndian || !isAdded else { return nil }
    let units = stride(from: 0, to: bytes.count, by: 2).map { index in
      let unit = UInt16(bytes[index]) << 8 | UInt16(bytes[index + 1])
      return isBigEndian ? unit : unit.byteSwapped
    }
    return String(validating: units, as: UTF16.self).map { Array($0.utf8) }
  }

  /// Why the text that begins with this line cannot be read as UTF-8; nil when it can.
  ///
  /// sort(1) puts half a newline of UTF-16 first.
  package static func unreadableReason(firstLine line: [UInt8]) -> String? {
    if let file = binaryFileSignatures.first(where: { line.starts(with: $0.bytes) }) { return file.objection }
    let name =
      otherByteOrderMarks.first { line.starts(with: $0.bytes) }?.name
      ?? (isUTF16(line) || line == [0] ? "UTF-16" : nil)
    return name.map { "\($0) text: convert it, for example with iconv -f \($0) -t UTF-8" }
  }

  /// Whether a line between others is UTF-16, as PowerShell appends it to any file: ASCII text in which every second byte, and no
  /// other, is NUL, or a byte order mark before that.
  package static func isUTF16(_ line: [UInt8]) -> Bool {
    guard line.count >= 4 else { return false }
    if line[0] >= 0xfe { return line[0] ^ line[1] == 1 && line[1] >= 0xfe }
    // Where the NUL comes first, that of the newline belongs to the line.
    let isFirst = line[0] == 0
    return isFirst != (line[1] == 0) && line.count.isMultiple(of: 2) != isFirst
      && line.indices.allSatisfy { (line[$0] == 0) == ($0.isMultiple(of: 2) == isFirst) }
  }
}
