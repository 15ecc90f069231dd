internal import SystemSupport

/// Chooses the parts of a body by which people can tell tasks apart.
///
/// Paths and URLs share their beginning, so an excerpt has both ends of the body. It leaves out the query and the
/// fragment of a URL, which often have a token, and which would take the place of the file's name. It also hides a URL's
/// password.
package enum BodyExcerpt {
  /// How many bytes at the beginning of a body are kept even in a query, because `body_start` shows them anyway.
  ///
  /// A short URL may have nothing but its query to tell it from others, as in `https://example.com/watch?v=17`.
  private static let unhiddenByteCount: Int = 40
  /// How much of each end is searched for URLs, which is far more than any caller shows or a URL is long.
  private static let maxScannedBytesPerEnd: Int = 65_536
  /// How much of a URL is searched for the end of its password, which can be a token of some thousand bytes.
  private static let maxLoginLength: Int = 4096
  private static var ellipsis: [UInt8] { Array("…".utf8) }
  /// The bytes that end a URL in a command line or in JSON.
  private static var urlTerminators: [UInt8] { Array(" \t\r\n\"'".utf8) }

  /// Returns the body with an ellipsis for each query, and for all but about `maxBytesPerEnd` bytes at each end.
  package static func make(of body: [UInt8], maxBytesPerEnd: Int) -> [UInt8] {
    let scannedBytes = body[...].cuttingMiddle(maxBytesPerEnd: maxScannedBytesPerEnd)
    let shownBytes = hidingQueries(in: hidingPasswords(in: scannedBytes))
    return shownBytes[...].cuttingMiddle(maxBytesPerEnd: maxBytesPerEnd)
  }

  /// Returns up to `maxBytes` bytes from the beginning of the body, with the passwords of URLs hidden.
  package static func beginning(of body: [UInt8], maxBytes: Int) -> [UInt8] {
    let bytes = hidingPasswords(in: Array(body.prefix(maxBytes + maxLoginLength)))
    return bytes.count > maxBytes ? bytes.prefix(maxBytes).droppingIncompleteLastCharacter : bytes
  }

  /// Replaces the password of each URL with "xxx", as messages do for a broker's URL.
  private static func hidingPasswords(in body: [UInt8]) -> [UInt8] {
    var result: [UInt8] = []
    var keptFrom = 0
    var searchFrom = 0
    while let urlStart = indexAfterScheme(in: body, from: searchFrom) {
      // The search continues within this URL, because no terminator separates the URLs of a list.
      searchFrom = urlStart
      guard urlStart >= keptFrom, let password = rangeOfPassword(in: body[urlStart...].prefix(maxLoginLength))
      else {
        continue
      }
      result += body[keptFrom..<password.lowerBound] + "xxx".utf8
      keptFrom = password.upperBound
    }
    return keptFrom == 0 ? body : result + body[keptFrom...]
  }

  /// Finds the password in the bytes behind a URL's scheme, even if it has characters that should have been escaped.
  private static func rangeOfPassword(in bytes: ArraySlice<UInt8>) -> Range<Int>? {
    // An apostrophe may end a URL in a command line, but is also valid in a password.
    let terminators = urlTerminators.filter { $0 != UInt8(ascii: "'") }
    let url = bytes.drop(while: #"/\"#.utf8.contains).prefix { !terminators.contains($0) }
    guard let colon = url.prefix(while: { !"/[".utf8.contains($0) }).firstIndex(of: UInt8(ascii: ":")) else {
      return nil
    }
    let rest = url[(colon + 1)...]
    let restOfAuthority = rest.prefix { !#"/\"#.utf8.contains($0) }
    if let at = restOfAuthority.lastIndex(of: UInt8(ascii: "@")) { return rest.startIndex..<at }
    // The colon precedes a port, or else a password with a slash.
    let isPort = !restOfAuthority.isEmpty && restOfAuthority.allSatisfy("0123456789".utf8.contains)
    return isPort ? nil : rest.firstIndex(of: UInt8(ascii: "@")).map { rest.startIndex..<$0 }
  }

  private static func hidingQueries(in body: [UInt8]) -> [UInt8] {
    guard body.count > unhiddenByteCount else { return body }
    let terminators = urlTerminators
    var result: [UInt8] = []
    var keptFrom = 0
    var searchFrom = 0
    while let urlStart = indexAfterScheme(in: body, from: searchFrom) {
      let urlEnd = body[urlStart...].firstIndex(where: terminators.contains) ?? body.count
      searchFrom = urlEnd
      guard let queryMark = body[urlStart..<urlEnd].firstIndex(where: "?#".utf8.contains) else { continue }
      let hiddenFrom = max(queryMark + 1, unhiddenByteCount)
      guard hiddenFrom < urlEnd else { continue }
      result += body[keptFrom..<hiddenFrom].droppingIncompleteLastCharacter + ellipsis
      keptFrom = urlEnd
    }
    return result + body[keptFrom...]
  }

  /// Returns the index behind the colon of the next "://", whose slashes may be escaped as some encoders of JSON do.
  private static func indexAfterScheme(in body: [UInt8], from start: Int) -> Int? {
    var remaining = body[start...]
    while let colon = remaining.firstIndex(of: UInt8(ascii: ":")) {
      remaining = remaining[(colon + 1)...]
      if remaining.starts(with: "//".utf8) || remaining.starts(with: #"\/\/"#.utf8) { return colon + 1 }
    }
    return nil
  }
}
