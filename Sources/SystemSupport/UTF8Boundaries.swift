/// Repairs the ends of UTF-8 that was cut after a number of bytes.
extension ArraySlice<UInt8> {
  /// The most bytes that follow the first byte of a character.
  private static var maxContinuationCount: Int { 3 }

  /// The bytes without the up to three at the end that keep them from being UTF-8, or all bytes if they are no text.
  package var droppingIncompleteLastCharacter: [UInt8] {
    let candidates = (0...Self.maxContinuationCount).lazy.map { dropLast($0) }
    return Array(candidates.first(where: \.isUTF8) ?? self)
  }

  /// The bytes without the up to three at the start that keep them from being UTF-8, or all bytes if they are no text.
  package var droppingIncompleteFirstCharacter: [UInt8] {
    let candidates = (0...Self.maxContinuationCount).lazy.map { dropFirst($0) }
    return Array(candidates.first(where: \.isUTF8) ?? self)
  }

  private var isUTF8: Bool { String(validating: self, as: UTF8.self) != nil }
}
