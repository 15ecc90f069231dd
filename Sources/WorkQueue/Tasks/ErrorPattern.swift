internal import SystemSupport

/// Reduces an error line to what it has in common with the other errors of the same cause.
///
/// The pattern has an ellipsis in place of the task's own text, a timestamp, a number with a unit, and a number or
/// hexadecimal id of more than three digits. Shorter numbers stay, because they are usually codes, such as 503 and 401.
package struct ErrorPattern {
  private static let maxCodeLength: Int = 3
  /// The number of words in the longest date, which is like "Sat, 9 Jan 2027".
  private static let maxDateWordCount: Int = 4
  /// The size from which `abbreviate(_:ofTask:)` leaves a part out, which is that of a time of day.
  private static let minAbbreviatedLength: Int = 8
  private static let maxUnitLength: Int = 12
  /// The units in lower case, with the endings of a time of day.
  private static let units: Set<Substring> = Set(
    """
    % ns us ms s m h d sec secs min mins millisecond milliseconds second seconds minute minutes hour hours \
    day days am pm z b byte bytes k g kb mb gb tb kib mib gib tib
    """.split(separator: " "))
  private static let calendarNames: Set<Substring> = Set(
    "mon tue wed thu fri sat sun jan feb mar apr may jun jul aug sep oct nov dec".split(separator: " "))

  private let line: [UInt8]
  /// For each byte of the line, whether it can differ between two errors of one cause.
  private var isVariable: [Bool]

  /// Creates the pattern of a line, which still has the task's own text.
  init(of text: String) {
    line = Array(text.utf8)
    isVariable = Array(repeating: false, count: line.count)
    markIDs()
    markNumbers()
  }

  /// Returns an error without its timestamps, long ids and other long variable parts, for a line that has little room.
  package static func abbreviate(_ error: String, ofTask body: [UInt8]) -> String {
    let pattern: ErrorPattern = ErrorPattern(of: error).markingOwnTexts(of: body)
    return String(decoding: pattern.bytes(omittingPartsFrom: minAbbreviatedLength), as: UTF8.self)
  }

  /// A hash that is equal for the errors of one cause.
  var id: Int {
    var hasher = Hasher()
    // An array would hash itself byte by byte, which is slower.
    unsafe bytes(omittingPartsFrom: 1).withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
    return hasher.finalize()
  }

  /// Returns the line with an ellipsis in place of each variable part of at least `minLength` bytes.
  private func bytes(omittingPartsFrom minLength: Int) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(line.count)
    var keptFrom: Int = 0
    for part in variableParts where part.count >= minLength {
      bytes += line[keptFrom..<part.lowerBound]
      bytes += "…".utf8
      keptFrom = part.upperBound
    }
    bytes += line[keptFrom...]
    return bytes
  }

  /// The runs of variable bytes, which are one part if only punctuation stands between them, as in a UUID.
  private var variableParts: [Range<Int>] {
    var parts: [Range<Int>] = []
    var searchFrom: Int = 0
    while let start = isVariable[searchFrom...].firstIndex(of: true) {
      let continuesPart: Bool = end(from: searchFrom) { UTF8.isASCII($0) && !$0.isAlphanumeric } >= start
      let previous: Range<Int>? = continuesPart ? parts.popLast() : nil
      searchFrom = isVariable[start...].firstIndex(of: false) ?? line.count
      parts.append((previous?.lowerBound ?? start)..<searchFrom)
    }
    return parts
  }

  private mutating func mark(_ range: Range<Int>) {
    for index in range { isVariable[index] = true }
  }

  /// Returns the index behind the bytes from `start` on that satisfy a condition.
  private func end(from start: Int, while condition: (UInt8) -> Bool) -> Int {
    var index: Int = start
    while index < line.count, condition(line[index]) { index += 1 }
    return index
  }

  private func lowercasedText(_ range: Range<Int>) -> Substring {
    String(decoding: line[range], as: UTF8.self).lowercased()[...]
  }

  // MARK: Ids and numbers

  /// Marks the words of hexadecimal digits, even without a decimal digit, which a part of a UUID can lack.
  private mutating func markIDs() {
    var start: Int = 0
    while start < line.count {
      let wordEnd: Int = end(from: start, while: \.isAlphanumeric)
      let hasPrefix: Bool =
        wordEnd - start > 2 && line[start] == UInt8(ascii: "0") && line[start + 1] == UInt8(ascii: "x")
      let digits: Range<Int> = (hasPrefix ? start + 2 : start)..<wordEnd
      if digits.count > Self.maxCodeLength, end(from: digits.lowerBound, while: \.isHexDigit) == wordEnd {
        mark(start..<wordEnd)
      }
      start = wordEnd + 1
    }
  }

  /// Finds each chain of numbers, such as 12, 1.5, 10.0.0.1:5432 or 2027-01-09T15:15:13,123, and marks what varies in it.
  private mutating func markNumbers() {
    var start: Int = end(from: 0) { !$0.isASCIIDigit }
    while start < line.count {
      var chainEnd: Int = start
      var digitCount: Int = 0
      var joints: [UInt8] = []
      while true {
        let digits: Range<Int> = chainEnd..<end(from: chainEnd, while: \.isASCIIDigit)
        if digits.count > Self.maxCodeLength { mark(digits) }
        digitCount += digits.count
        chainEnd = digits.upperBound
        guard chainEnd + 1 < line.count, line[chainEnd + 1].isASCIIDigit,
          "-/:.,T+".utf8.contains(line[chainEnd])
        else { break }
        joints.append(line[chainEnd])
        chainEnd += 1
      }
      markChain(start..<chainEnd, digitCount: digitCount, joints: joints)
      start = end(from: chainEnd) { !$0.isASCIIDigit }
    }
  }

  private mutating func markChain(_ chain: Range<Int>, digitCount: Int, joints: [UInt8]) {
    let isDateOrTime: Bool = joints.count(where: "-/:".utf8.contains) >= 2
    let start: Int =
      joints.contains(UInt8(ascii: ":")) ? startOfDate(before: chain.lowerBound) : chain.lowerBound
    let isTimeBehindDate: Bool = start < chain.lowerBound && joints.count == 1
    // An IP address or a version has several dots.
    let isOneNumber: Bool =
      joints.allSatisfy(".,".utf8.contains) && joints.count { $0 == UInt8(ascii: ".") } <= 1
    let unitEnd: Int? = endOfUnit(behind: chain.upperBound)
    if isDateOrTime || isTimeBehindDate || unitEnd != nil || (isOneNumber && digitCount > Self.maxCodeLength)
    {
      mark(start..<(unitEnd ?? chain.upperBound))
    }
  }

  /// Returns the index behind a unit that follows a number, or nil if none does.
  private func endOfUnit(behind numberEnd: Int) -> Int? {
    guard numberEnd < line.count else { return nil }
    let start: Int = line[numberEnd] == UInt8(ascii: " ") ? numberEnd + 1 : numberEnd
    let unit: Range<Int> = start..<end(from: start) { $0.isLetter || $0 == UInt8(ascii: "%") }
    guard (1...Self.maxUnitLength).contains(unit.count) else { return nil }
    return Self.units.contains(lowercasedText(unit)) ? unit.upperBound : nil
  }

  /// Returns where the date before a time of day begins, which is `timeStart` if there is no date.
  private func startOfDate(before timeStart: Int) -> Int {
    var start: Int = timeStart
    for _ in 1...Self.maxDateWordCount {
      guard let last = line[..<start].lastIndex(where: { !" ,./".utf8.contains($0) }) else { break }
      let word: Range<Int> = (line[...last].lastIndex { !$0.isAlphanumeric }.map { $0 + 1 } ?? 0)..<last + 1
      let isDayOrYear: Bool = [1, 2, 4].contains(word.count) && line[word].allSatisfy(\.isASCIIDigit)
      guard isDayOrYear || (word.count == 3 && Self.calendarNames.contains(lowercasedText(word))) else {
        break
      }
      start = word.lowerBound
    }
    return start
  }

  // MARK: The task's own text

  /// Returns the pattern without the task's own texts: its body, the values of its fields, and the file name of each.
  func markingOwnTexts(of body: [UInt8]) -> ErrorPattern {
    var pattern: ErrorPattern = self
    let lastIndex: Int = body.lastIndex { !" \r\n".utf8.contains($0) } ?? -1
    for text in [body[..<(lastIndex + 1)]] + TaskFields.values(in: body) {
      pattern.markOccurrences(of: text)
      if text.contains(UInt8(ascii: "/")) { pattern.markOccurrences(of: PathPart.name.extract(from: text)) }
    }
    return pattern
  }

  /// Marks a text wherever the line has it as whole words.
  private mutating func markOccurrences(of text: ArraySlice<UInt8>) {
    guard let first = text.first else { return }
    var start: Int = end(from: 0) { $0 != first }
    while start + text.count <= line.count {
      let range: Range<Int> = start..<start + text.count
      let isMatch: Bool = !isInWord(start - 1) && !isInWord(range.upperBound) && line[range] == text
      if isMatch { mark(range) }
      start = end(from: isMatch ? range.upperBound : start + 1) { $0 != first }
    }
  }

  /// Returns whether the byte at an index belongs to a letter or a digit; an index outside the line does not.
  private func isInWord(_ index: Int) -> Bool {
    guard line.indices.contains(index) else { return false }
    guard !UTF8.isASCII(line[index]) else { return line[index].isAlphanumeric }
    // These first bytes cover the alphabets. Quotation marks, and the scripts without spaces, are outside of them.
    let firstByte: UInt8 = line[...index].last { !UTF8.isContinuation($0) } ?? 0
    return (0xc3...0xe1).contains(firstByte)
  }
}

extension UInt8 {
  fileprivate var isLetter: Bool { lowercased >= UInt8(ascii: "a") && lowercased <= UInt8(ascii: "z") }
  fileprivate var isAlphanumeric: Bool { isASCIIDigit || isLetter }
  fileprivate var isHexDigit: Bool { isASCIIDigit || (isLetter && lowercased <= UInt8(ascii: "f")) }
  private var lowercased: UInt8 { self | 0x20 }
}
