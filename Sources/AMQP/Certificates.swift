internal import COpenSSL
internal import Glibc
internal import SystemSupport

/// The CA certificates of the system, and what is wrong with a broker's certificate.
enum Certificates {
  // MARK: The system's

  /// All CA certificates in one file: Debian and Alpine, Red Hat, SUSE, Alpine and the BSDs.
  private static let bundleFiles = [
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem",
  ]
  /// One file for each, named by a hash.
  private static let hashedDirectories = [
    "/etc/ssl/certs", "/etc/pki/tls/certs", "/etc/pki/ca-trust/extracted/pem/directory-hash",
  ]

  /// Makes a context trust those of SSL_CERT_FILE and SSL_CERT_DIR, of OpenSSL's places, or of the first other place that
  /// has any: OpenSSL knows only the places of the system that it was built for, and a static program runs on others.
  ///
  /// - Returns: whether there are any.
  static func loadSystemAuthorities(into context: OpaquePointer) -> Bool {
    unsafe SSL_CTX_set_default_verify_paths(context)
    let isChosen = ["SSL_CERT_FILE", "SSL_CERT_DIR"].contains { (name: String) in
      unsafe getenv(name).map { unsafe strlen($0) > 0 } == true
    }
    let hasUsualFile = unsafe access(X509_get_default_cert_file(), R_OK) == 0
    let usualDirectory = unsafe String(cString: X509_get_default_cert_dir())
    if isChosen || hasUsualFile || hasHashedCertificates(usualDirectory) { return true }
    if bundleFiles.contains(where: { unsafe SSL_CTX_load_verify_locations(context, $0, nil) == 1 }) {
      return true
    }
    guard let directory = hashedDirectories.first(where: hasHashedCertificates) else { return false }
    return unsafe SSL_CTX_load_verify_locations(context, nil, directory) == 1
  }

  /// Whether a directory has certificates that OpenSSL finds: "3513523f.0".
  private static func hasHashedCertificates(_ directory: String) -> Bool {
    guard let stream = unsafe opendir(directory) else { return false }
    defer { unsafe closedir(stream) }
    while let entry = unsafe readdir(stream) {
      let name = unsafe withUnsafeBytes(of: &entry.pointee.d_name) { unsafe Array($0.prefix { $0 != 0 }) }
      if name.count == 10 && name.suffix(2) == [UInt8(ascii: "."), UInt8(ascii: "0")] { return true }
    }
    return false
  }

  // MARK: The broker's

  /// Why it was not verified.
  static func verificationFailureReason(in store: OpaquePointer, for serverName: String, hasAuthorities: Bool)
    -> String
  {
    let code = unsafe X509_STORE_CTX_get_error(store)
    let culprit = unsafe X509_STORE_CTX_get_current_cert(store) ?? X509_STORE_CTX_get0_cert(store)
    let depth = unsafe X509_STORE_CTX_get_error_depth(store)
    let whose = depth == 0 ? "the broker's certificate" : "a CA certificate of the broker"
    switch code {
    case X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH:
      let names =
        unsafe X509_STORE_CTX_get0_cert(store).flatMap { unsafe Self.subjectNames(of: $0) } ?? "nobody"
      return "\(whose) is for \(names), not for '\(serverName)'"
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return unsafe "\(whose) expired on \(formattedDate(X509_get0_notAfter(culprit)))"
    case X509_V_ERR_CERT_NOT_YET_VALID:
      let start = unsafe formattedDate(X509_get0_notBefore(culprit))
      return "\(whose) is not valid before \(start); is this machine's clock right?"
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
      return "\(whose) is self-signed; to trust it, use --cacert"
    case _ where !hasAuthorities:
      return "no CA certificates found on this system; install the package ca-certificates, or use --cacert"
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
      X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
      let issuer = unsafe commonName(X509_get_issuer_name(culprit)) ?? "somebody"
      return "the broker's certificate is signed by an untrusted CA, '\(issuer)'; to trust it, use --cacert"
    default:
      return unsafe "\(whose) is not valid: \(String(cString: X509_verify_cert_error_string(Int(code))))"
    }
  }

  // Names are untrusted, and therefore sanitized.

  /// The names and IP addresses that it was issued for, as OpenSSL prints them ("DNS:mq.example, DNS:*.mq.example"), else
  /// the common name.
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

  private static func commonName(_ name: OpaquePointer?) -> String? {
    var buffer = [CChar](repeating: 0, count: 256)
    let count = unsafe X509_NAME_get_text_by_NID(name, NID_commonName, &buffer, Int32(buffer.count))
    guard count > 0 else { return nil }
    return String(decoding: buffer.prefix(Int(count)).map(UInt8.init(bitPattern:)), as: UTF8.self).sanitized
  }

  /// "2026-11-25 18:00 UTC".
  private static func formattedDate(_ time: UnsafePointer<ASN1_TIME>?) -> String {
    var parts = unsafe tm()
    guard unsafe ASN1_TIME_to_tm(time, &parts) == 1 else { return "an unknown date" }
    var buffer = [CChar](repeating: 0, count: 64)
    let count = unsafe strftime(&buffer, buffer.count, "%Y-%m-%d %H:%M UTC", &parts)
    return String(decoding: buffer.prefix(count).map(UInt8.init(bitPattern:)), as: UTF8.self)
  }
}
