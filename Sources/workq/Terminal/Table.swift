/// Rows of text in columns.
enum Table {
  /// Rows of as many cells each as lines, each column as wide as its widest cell; no line ends in blanks.
  static func lines(_ rows: [[String]], rightAligned right: Range<Int> = 0..<0) -> [String] {
    let widths = (rows.first ?? []).indices.map { column in rows.map { $0[column].displayWidth }.max() ?? 0 }
    return rows.map { row in
      let cells = row.enumerated().map { column, cell in
        right.contains(column) ? cell.paddedLeft(to: widths[column]) : cell.padded(to: widths[column])
      }
      let line = cells.joined(separator: "  ")
      return String(line.reversed().drop { $0 == " " }.reversed())
    }
  }
}

extension String {
  /// Its width at a terminal, in columns.
  var displayWidth: Int { utf8.allSatisfy { $0 < 0x80 } ? utf8.count : reduce(0) { $0 + $1.displayWidth } }

  /// Padded with blanks on the right.
  func padded(to width: Int) -> String {
    self + String(repeating: " ", count: max(0, width - self.displayWidth))
  }

  /// Padded with blanks on the left.
  func paddedLeft(to width: Int) -> String {
    String(repeating: " ", count: max(0, width - self.displayWidth)) + self
  }

  /// The characters from the start that fit into this width.
  func prefix(fittingWidth width: Int) -> String {
    var used = 0
    return String(
      prefix { character in
        used += character.displayWidth
        return used <= width
      })
  }

  /// Cut to the width of a terminal, with "…" at the end; in full without one.
  func ellipsizedAtEnd(toWidth width: Int?) -> String {
    guard let width, self.displayWidth > width else { return self }
    return "\(prefix(fittingWidth: width - 1))…"
  }

  /// Cut to `width`, with "…" in the middle.
  func ellipsizedInMiddle(toWidth width: Int) -> String {
    guard self.displayWidth > width else { return self }
    guard width > 1 else { return prefix(fittingWidth: width) }
    let head = prefix(fittingWidth: (width - 1) / 2)
    let tail = String(reversed()).prefix(fittingWidth: width - 1 - head.displayWidth)
    return "\(head)…\(String(tail.reversed()))"
  }
}

extension Character {
  /// East Asian Width "wide" and "fullwidth" of Unicode, in blocks; emoji say it themselves.
  private static let wideRanges: [ClosedRange<UInt32>] = [
    0x1100...0x115f, 0x2e80...0x303e, 0x3041...0xa4cf, 0xa960...0xa97f, 0xac00...0xd7a3, 0xf900...0xfaff,
    0xfe30...0xfe6f, 0xff00...0xff60, 0xffe0...0xffe6, 0x20000...0x3fffd,
  ]

  fileprivate var displayWidth: Int {
    guard let first = unicodeScalars.first, first.value >= 0x1100 else { return 1 }
    let isWide = first.properties.isEmojiPresentation || Self.wideRanges.contains { $0.contains(first.value) }
    return isWide ? 2 : 1
  }
}
