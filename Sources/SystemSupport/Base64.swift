internal import COpenSSL

/// Base64 (RFC 4648, with padding).
package enum Base64 {
  /// The text.
  package static func encoded(_ bytes: [UInt8]) -> String {
    // OpenSSL writes a NUL behind it.
    unsafe String(unsafeUninitializedCapacity: (bytes.count + 2) / 3 * 4 + 1) { text in
      Int(unsafe EVP_EncodeBlock(text.baseAddress, bytes, Int32(bytes.count)))
    }
  }

  /// The bytes; nil when the text is malformed.
  package static func decoded(_ text: String) -> [UInt8]? {
    let letters = Array(text.utf8)
    var bytes = unsafe [UInt8](unsafeUninitializedCapacity: letters.count) { bytes, count in
      count = max(0, Int(unsafe EVP_DecodeBlock(bytes.baseAddress, letters, Int32(letters.count))))
    }
    // OpenSSL decodes padding as zeros, and ignores whitespace around the text.
    bytes.removeLast(min(bytes.count, letters.suffix(2).count { $0 == UInt8(ascii: "=") }))
    return encoded(bytes) == text ? bytes : nil
  }
}
