/// A message ID as a user has typed it, which may be only the beginning of a UUID.
///
/// Only UUIDs can be abbreviated, because the IDs that users choose can be prefixes of each other.
package struct TypedID: Hashable, Sendable {
  /// The length to which tables abbreviate a UUID, and from which `move` and `retry` accept the abbreviation.
  package static let minAbbreviationLength: Int = 8
  private static let uuidLength: Int = 36
  private static let hyphenOffsets: [Int] = [8, 13, 18, 23]

  package let text: String

  package init(_ text: String) { self.text = text }

  package static func isUUID(_ id: String) -> Bool { id.utf8.count == uuidLength && beginsLikeUUID(id) }

  private static func beginsLikeUUID(_ text: String) -> Bool {
    text.utf8.enumerated().allSatisfy { offset, byte in
      hyphenOffsets.contains(offset)
        ? byte == UInt8(ascii: "-") : Unicode.Scalar(byte).properties.isASCIIHexDigit
    }
  }

  /// Whether the text is the beginning of some UUID, and long enough for `move` and `retry`.
  package var mayBeAbbreviation: Bool {
    (Self.minAbbreviationLength..<Self.uuidLength).contains(text.utf8.count) && Self.beginsLikeUUID(text)
  }

  /// Whether the text is the beginning of some UUID, but too short for `move` and `retry`.
  package var isTooShort: Bool { text.utf8.count < Self.minAbbreviationLength && Self.beginsLikeUUID(text) }

  /// Whether the text is a UUID, or the beginning of one.
  package var mayBeUUID: Bool { Self.beginsLikeUUID(text) }

  /// Returns whether a message ID equals the text, or is a UUID that begins with it.
  package func matches(_ id: String) -> Bool { id == text || (id.hasPrefix(text) && Self.isUUID(id)) }

  /// Returns the IDs that the text may mean, in order; an ID that equals the text is the only one.
  package func candidates(among ids: some Sequence<String>) -> [String] {
    let matchingIDs = Set(ids.filter(matches))
    return matchingIDs.contains(text) ? [text] : matchingIDs.sorted()
  }
}
