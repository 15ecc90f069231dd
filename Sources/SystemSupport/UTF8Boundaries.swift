/// Cuts UTF-8 after a number of bytes, and repairs the ends of the parts.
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

  /// Returns the bytes with an ellipsis in place of all but about `maxBytesPerEnd` bytes at each end.
  package func cuttingMiddle(maxBytesPerEnd: Int) -> [UInt8] {
    guard count > 2 * maxBytesPerEnd else { return Array(self) }
    let start: [UInt8] = prefix(maxBytesPerEnd).droppingIncompleteLastCharacter
    let end: [UInt8] = suffix(maxBytesPerEnd).droppingIncompleteFirstCharacter
    return start + "…".utf8 + end
  }

  private var isUTF8: Bool { String(validating: self, as: UTF8.self) != nil }
}
