internal import COpenSSL
internal import Glibc

extension [UInt8] {
  /// Returns the first half of the SHA-256 hash of the bytes, as 32 hexadecimal digits.
  ///
  /// If OpenSSL fails, the process exits, because different tasks would otherwise be taken for the same task. Only a
  /// dynamic build with a broken openssl.cnf fails, and loading that file at each start would slow every command down.
  package func digestOrExit() -> String {
    let hashSize = Int(SHA256_DIGEST_LENGTH)
    let hash = unsafe [UInt8](unsafeUninitializedCapacity: hashSize) { buffer, count in
      guard OpenSSLLibrary.start(), unsafe SHA256(self, self.count, buffer.baseAddress) != nil else {
        let message =
          "workq: cannot compute SHA-256: OpenSSL has failed (check the providers in openssl.cnf)\n"
        _ = unsafe write(STDERR_FILENO, message, message.utf8.count)
        exit(EX_CONFIG)
      }
      count = hashSize
    }
    return hash.prefix(hashSize / 2).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }
}
