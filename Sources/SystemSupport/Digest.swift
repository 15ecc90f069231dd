internal import COpenSSL

extension [UInt8] {
  /// The first half of the bytes' SHA-256, as 32 digits.
  package var digest: String {
    let sum = unsafe [UInt8](unsafeUninitializedCapacity: 32) { digest, count in
      unsafe SHA256(self, self.count, digest.baseAddress)
      count = 32
    }
    return sum.prefix(16).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }
}
