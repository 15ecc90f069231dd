internal import COpenSSL
internal import Glibc
internal import SystemSupport

/// Finds the system's CA certificates, and explains why a broker's certificate was not accepted.
enum Certificates {
  // MARK: The system's CA certificates

  /// The files in which Debian, Alpine, Red Hat, SUSE and the BSDs keep all their CA certificates.
  private static let bundleFiles: [String] = [
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem",
  ]
  /// The directories in which systems keep one file for each CA certificate, named by a hash.
  private static let hashedDirectories: [String] = [
    "/etc/ssl/certs", "/etc/pki/tls/certs", "/etc/pki/ca-trust/extracted/pem/directory-hash",
  ]

  /// Makes `context` trust the system's CA certificates, and returns whether any were found.
  ///
  /// The certificates come from `SSL_CERT_FILE` and `SSL_CERT_DIR`, from OpenSSL's default paths, or else from the
  /// first known path that has any. The known paths are needed because OpenSSL's defaults fit only the system that it
  /// was built for, and a statically linked program also runs on other systems.
  static func loadSystemAuthorities(into context: OpaquePointer) -> Bool {
    unsafe SSL_CTX_set_default_verify_paths(context)
    let isSetInEnvironment = ["SSL_CERT_FILE", "SSL_CERT_DIR"].contains { (name: String) in
      unsafe getenv(name).map { unsafe strlen($0) > 0 } == true
    }
    let hasDefaultFile = unsafe access(X509_get_default_cert_file(), R_OK) == 0
    let defaultDirectory = unsafe String(cString: X509_get_default_cert_dir())
    if isSetInEnvironment || hasDefaultFile || hasHashedCertificates(defaultDirectory) { return true }
    for file in bundleFiles {
      let isLoaded = unsafe SSL_CTX_load_verify_locations(context, file, nil) == 1
      if isLoaded { return true }
    }
    guard let directory = hashedDirectories.first(where: hasHashedCertificates) else { return false }
    return unsafe SSL_CTX_load_verify_locations(context, nil, directory) == 1
  }

  /// Returns whether a directory has a file with a name such as "3513523f.0", by which OpenSSL finds a certificate.
  private static func hasHashedCertificates(_ directory: String) -> Bool {
    let names: [String] = (try? Files.list(FilePath(directory))) ?? []
    return names.contains { $0.utf8.count == 10 && $0.hasSuffix(".0") }
  }

  // MARK: The broker's certificate

  /// Returns a message for the user that says why the verification in `store` has failed.
  static func verificationFailureReason(in store: OpaquePointer, for serverName: String, hasAuthorities: Bool)
    -> String
  {
    let code = unsafe X509_STORE_CTX_get_error(store)
    let certificate = unsafe X509_STORE_CTX_get_current_cert(store) ?? X509_STORE_CTX_get0_cert(store)
    let depth = unsafe X509_STORE_CTX_get_error_depth(store)
    let subject = depth == 0 ? "the broker's certificate" : "a CA certificate of the broker"
    switch code {
    case X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH:
      let names =
        unsafe X509_STORE_CTX_get0_cert(store).flatMap { unsafe Self.subjectNames(of: $0) } ?? "nobody"
      return "\(subject) is for \(names), not for '\(serverName)'"
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return unsafe "\(subject) expired on \(formattedDate(X509_get0_notAfter(certificate)))"
    case X509_V_ERR_CERT_NOT_YET_VALID:
      let start = unsafe formattedDate(X509_get0_notBefore(certificate))
      return "\(subject) is not valid before \(start); is this machine's clock right?"
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
      return "\(subject) is self-signed; to trust it, use --cacert"
    case _ where !hasAuthorities:
      return "no CA certificates found on this system; install the package ca-certificates, or use --cacert"
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
      X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
      let issuer = unsafe commonName(X509_get_issuer_name(certificate)) ?? "somebody"
      return "the broker's certificate is signed by an untrusted CA, '\(issuer)'; to trust it, use --cacert"
    default:
      return unsafe "\(subject) is not valid: \(String(cString: X509_verify_cert_error_string(Int(code))))"
    }
  }

  /// Returns the names and IP addresses that a certificate was issued for, or its common name if it lists none.
  ///
  /// The list has OpenSSL's format, such as "DNS:mq.example, DNS:*.mq.example". It is sanitized, because it is
  /// untrusted.
  private static func subjectNames(of certificate: OpaquePointer) -> String? {
    let index = unsafe X509_get_ext_by_NID(certificate, NID_subject_alt_name, -1)
    guard index >= 0, let output = unsafe BIO_new(BIO_s_mem()) else {
      return unsafe commonName(X509_get_subject_name(certificate))
    }
    defer { unsafe BIO_free(output) }
    unsafe X509V3_EXT_print(output, X509_get_ext(certificate, index), 0, 0)
    var text = [UInt8](repeating: 0, count: 1024)
    let count = unsafe BIO_read(output, &text, Int32(text.count))
    return String(decoding: text.prefix(max(0, Int(count))), as: UTF8.self).sanitized
  }

  /// Returns the common name of a subject or an issuer, which is sanitized because it is untrusted.
  private static func commonName(_ name: OpaquePointer?) -> String? {
    var buffer = [CChar](repeating: 0, count: 256)
    let count = unsafe X509_NAME_get_text_by_NID(name, NID_commonName, &buffer, Int32(buffer.count))
    guard count > 0 else { return nil }
    return String(decoding: buffer.prefix(Int(count)).map(UInt8.init(bitPattern:)), as: UTF8.self).sanitized
  }

  /// Formats a time of a certificate like "2026-11-25 18:00 UTC".
  private static func formattedDate(_ time: copenssl_time?) -> String {
    var parts = unsafe tm()
    guard unsafe ASN1_TIME_to_tm(time, &parts) == 1 else { return "an unknown date" }
    var buffer = [CChar](repeating: 0, count: 64)
    let count = unsafe strftime(&buffer, buffer.count, "%Y-%m-%d %H:%M UTC", &parts)
    return String(decoding: buffer.prefix(count).map(UInt8.init(bitPattern:)), as: UTF8.self)
  }
}
