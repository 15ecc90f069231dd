internal import COpenSSL

/// Base64 (RFC 4648, with padding).
package enum Base64 {
  /// Returns the Base64 text of `bytes`, on one line.
  package static func encoded(_ bytes: [UInt8]) -> String {
    // The capacity has one extra byte, because OpenSSL ends the text with a NUL.
    unsafe String(unsafeUninitializedCapacity: (bytes.count + 2) / 3 * 4 + 1) { text in
      Int(unsafe EVP_EncodeBlock(text.baseAddress, bytes, Int32(bytes.count)))
    }
  }

  /// Returns the bytes that `text` encodes, or nil if the text is malformed.
  package static func decoded(_ text: String) -> [UInt8]? {
    let characters = Array(text.utf8)
    var bytes = unsafe [UInt8](unsafeUninitializedCapacity: characters.count) { bytes, count in
      count = max(0, Int(unsafe EVP_DecodeBlock(bytes.baseAddress, characters, Int32(characters.count))))
    }
    // OpenSSL decodes each padding character as a zero byte, which is not part of the data.
    let paddingCount = characters.suffix(2).count { $0 == UInt8(ascii: "=") }
    bytes.removeLast(min(bytes.count, paddingCount))
    // OpenSSL ignores whitespace around the text, so only encoding the bytes again shows that the text is exact.
    return encoded(bytes) == text ? bytes : nil
  }
}
