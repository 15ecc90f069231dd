extension String {
  /// The number of columns that the text occupies on a terminal.
  var displayWidth: Int {
    utf8.allSatisfy(UTF8.isASCII) ? utf8.count : reduce(0) { $0 + $1.displayWidth }
  }

  /// Returns the text with spaces appended, so that it occupies at least `width` columns.
  func padded(to width: Int) -> String {
    self + String(repeating: " ", count: max(0, width - self.displayWidth))
  }

  /// Returns the text with spaces prepended, so that it occupies at least `width` columns.
  func paddedLeft(to width: Int) -> String {
    String(repeating: " ", count: max(0, width - self.displayWidth)) + self
  }

  /// Returns the longest prefix that fits into `width` columns.
  func prefix(fittingWidth width: Int) -> String {
    var used = 0
    return String(
      prefix { character in
        used += character.displayWidth
        return used <= width
      })
  }

  /// Returns the text cut to `width` columns with "…" at the end, or the whole text if it fits or `width` is nil.
  func ellipsizedAtEnd(toWidth width: Int?) -> String {
    guard let width, self.displayWidth > width else { return self }
    return "\(prefix(fittingWidth: width - 1))…"
  }

  /// Returns the text cut to `width` columns with "…" in the middle, or the whole text if it fits.
  func ellipsizedInMiddle(toWidth width: Int) -> String { ellipsized(toWidth: width, headDivisor: 2) }

  /// Returns the text cut to `width` columns with "…" after the first third, because paths differ at their end.
  func ellipsizedKeepingEnd(toWidth width: Int) -> String { ellipsized(toWidth: width, headDivisor: 3) }

  private func ellipsized(toWidth width: Int, headDivisor: Int) -> String {
    guard self.displayWidth > width else { return self }
    guard width > 1 else { return prefix(fittingWidth: width) }
    let head = prefix(fittingWidth: (width - 1) / headDivisor)
    let tail = String(reversed()).prefix(fittingWidth: width - 1 - head.displayWidth)
    return "\(head)…\(String(tail.reversed()))"
  }
}

extension Character {
  /// The blocks of Unicode whose East Asian Width is "wide" or "fullwidth".
  ///
  /// Emoji are not listed, because they are recognised by a property of their scalars.
  private static let wideRanges: [ClosedRange<UInt32>] = [
    0x1100...0x115f, 0x2e80...0x303e, 0x3041...0xa4cf, 0xa960...0xa97f, 0xac00...0xd7a3, 0xf900...0xfaff,
    0xfe30...0xfe6f, 0xff00...0xff60, 0xffe0...0xffe6, 0x20000...0x3fffd,
  ]

  /// The lowest scalar value in `wideRanges`, below which every character occupies one column.
  private static let firstWideScalar: UInt32 = 0x1100

  fileprivate var displayWidth: Int {
    guard let first = unicodeScalars.first, first.value >= Self.firstWideScalar else { return 1 }
    let isWide = first.properties.isEmojiPresentation || Self.wideRanges.contains { $0.contains(first.value) }
    return isWide ? 2 : 1
  }
}
