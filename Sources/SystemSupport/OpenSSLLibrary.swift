internal import COpenSSL
internal import CSystem

/// The start of OpenSSL, which must precede every digest and every TLS session.
package enum OpenSSLLibrary {
  /// Whether OpenSSL is kept from loading openssl.cnf, whose providers and engines would crash a static program.
  package static var ignoresConfiguration: Bool { csystem_is_static() }

  /// Starts OpenSSL unless it has started, and returns whether it is usable.
  package static func start() -> Bool {
    guard ignoresConfiguration else { return true }
    return OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_LOAD_CONFIG), nil) == 1
  }
}
