internal import CSystem
internal import SystemSupport

extension ArraySlice<UInt8> {
  /// Returns whether the bytes contain those of a text, which must not be empty.
  ///
  /// The standard library's search is not specialised for bytes, and so is slow for large bodies.
  func contains(text: String) -> Bool {
    let pattern: [UInt8] = text.octets
    assert(!pattern.isEmpty, "every sequence contains the empty text")
    return unsafe withUnsafeBytes { bytes in
      unsafe bytes.baseAddress.flatMap { unsafe memmem($0, count, pattern, pattern.count) } != nil
    }
  }
}
