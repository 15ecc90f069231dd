internal import COpenSSL

extension [UInt8] {
  /// The first half of the SHA-256 hash of the bytes, as 32 hexadecimal digits.
  package var digest: String {
    let hashSize = Int(SHA256_DIGEST_LENGTH)
    let hash = unsafe [UInt8](unsafeUninitializedCapacity: hashSize) { buffer, count in
      unsafe SHA256(self, self.count, buffer.baseAddress)
      count = hashSize
    }
    return hash.prefix(hashSize / 2).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }
}
