internal import SystemSupport

/// Chooses the line of a command's stderr that says why the command has failed.
///
/// That is the last line, without colour codes, that is neither blank nor part of the end of a stack trace. Such an end
/// consists of indented frames, of the block of properties that Node prints after them, and of Node's footer.
enum ErrorLine {
  private typealias Bytes = ArraySlice<UInt8>

  /// A longer line loses its middle.
  private static let maxSize: Int = 1024
  private static let framePrefixes: [String] = ["at ", "... "]
  private static let footerPrefixes: [String] = ["Node.js v", "(Use `node --trace-"]
  private static let escape: UInt8 = 0x1b
  /// The bytes that end an escape sequence, such as the "m" of a colour.
  private static let finalBytesOfEscape: ClosedRange<UInt8> = 0x40...0x7e

  /// Returns the line, or nil if the output has nothing but blank lines and the end of a stack trace.
  static func find(in output: ArraySlice<UInt8>) -> String? {
    var unread = output
    while let line = popLastLine(&unread) {
      if line.elementsEqual("}".utf8), let beforeBlock = droppingOpenBlock(from: unread) {
        unread = beforeBlock
      } else if !isFrameOrFooter(line) {
        return text(of: line)
      }
    }
    return nil
  }

  /// Returns the last line that is not blank, even if that line is part of a stack trace.
  static func lastLine(of output: ArraySlice<UInt8>) -> String? {
    var unread = output
    return popLastLine(&unread).map(text)
  }

  /// Returns whether a byte ends a line; a progress bar ends each of its states with a carriage return.
  static func isLineEnd(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") }

  private static func isFrameOrFooter(_ line: Bytes) -> Bool {
    let prefixes = isIndented(line) ? framePrefixes : footerPrefixes
    let words = line.drop(while: isSpace)
    return prefixes.contains { words.starts(with: $0.utf8) }
  }

  /// Returns the output up to the " {" of the block of indented lines at its end; nil if it has no such block.
  private static func droppingOpenBlock(from output: Bytes) -> Bytes? {
    var unread = output
    var beforeBlock: Bytes?
    while true {
      let upToLine = unread
      guard let line = popLastLine(&unread) else { return beforeBlock }
      let opensBlock = line.suffix(2).elementsEqual(" {".utf8)
      // The first such line opens the block, and later ones open the blocks that are nested in it.
      if opensBlock, let brace = upToLine.lastIndex(of: UInt8(ascii: "{")) {
        beforeBlock = upToLine[..<brace]
      }
      if !isIndented(line) { return beforeBlock }
    }
  }

  /// Removes the last line that is not blank, and returns it without colour codes and trailing spaces.
  private static func popLastLine(_ output: inout Bytes) -> Bytes? {
    while !output.isEmpty {
      let start = output.lastIndex(where: isLineEnd).map { $0 + 1 } ?? output.startIndex
      let line = droppingColourCodes(from: output[start...])
      output = output[..<start].dropLast()
      if let last = line.lastIndex(where: { !isSpace($0) }) { return line[...last] }
    }
    return nil
  }

  /// Removes sequences such as `ESC [31m`, and the `ESC (B` with which tput(1) resets a colour.
  private static func droppingColourCodes(from line: Bytes) -> Bytes {
    var plain: Bytes = []
    var unread = line
    while let index = unread.firstIndex(of: escape) {
      plain += unread[..<index]
      unread = unread[(index + 1)...]
      guard let introducer = unread.first, "[(".utf8.contains(introducer) else { continue }
      unread = unread.dropFirst().drop { !finalBytesOfEscape.contains($0) }.dropFirst()
    }
    return plain + unread
  }

  private static func text(of line: Bytes) -> String {
    let words = line.drop(while: isSpace)
    guard words.count > maxSize else { return String(decoding: words, as: UTF8.self) }
    let start = words.prefix(maxSize / 2).droppingIncompleteLastCharacter
    let end = words.suffix(maxSize / 2).droppingIncompleteFirstCharacter
    return String(decoding: start + "…".utf8 + end, as: UTF8.self)
  }

  private static func isIndented(_ line: Bytes) -> Bool { line.first.map(isSpace) == true }
  private static func isSpace(_ byte: UInt8) -> Bool {
    byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t")
  }
}
