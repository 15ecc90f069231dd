internal import COpenSSL
internal import Glibc
internal import SystemSupport

/// The TLS layer of one connection, which runs OpenSSL on workq's own socket and explains its failures.
///
/// 1. No call blocks, and no write raises SIGPIPE.
/// 2. OpenSSL writes its output to memory, from where `flush()` sends it. It does not write to the socket, because it
///    cannot respond to a KeyUpdate while one of its own writes is incomplete.
/// 3. The session uses TLS 1.2 or later, without renegotiation and without session resumption.
/// 4. The certificate is verified against the URL's host name or IP address, or against the configured server name.
@safe
final class TLSSession {
  /// OpenSSL's `SSL_OP_NO_RENEGOTIATION`.
  private static let noRenegotiationOption: UInt64 = 1 << 30
  /// The most bytes that one write encrypts, which fill several TLS records so that one send(2) sends them all.
  private static let maxWriteSize: Int = 65_536

  private let settings: Address.TLSSettings
  /// The name or IP address that the certificate must have; a name is also sent as SNI, unless that is turned off.
  private let serverName: String
  private let context: OpaquePointer
  private let ssl: OpaquePointer
  /// The connected socket, which is invalid until `beginHandshake(on:)`.
  private var descriptor: Int32 = -1
  /// The memory into which OpenSSL writes its output.
  private let writeBIO: OpaquePointer
  /// The output that was taken out of `writeBIO`, but that the socket has not accepted yet.
  private var unsentCiphertext: ArraySlice<UInt8> = []
  /// Whether the last read found no complete record.
  private var awaitsInput: Bool = false
  /// Whether there are CA certificates to verify the broker's certificate with.
  private var hasAuthorities: Bool = true
  /// What is wrong with the broker's certificate, if its verification has failed.
  private var verificationFailureReason: String?
  /// The result of `ERR_peek_error` after the last failure, which is 0 if OpenSSL has recorded no error.
  private var lastErrorCode: UInt = 0

  /// Loads the certificates and the key, and prepares a handshake.
  ///
  /// - Throws: `badFile` if a file that TLS needs is unusable, and `tls` if there is no name to verify.
  init(for address: Address, settings: Address.TLSSettings) throws(AMQPError) {
    self.settings = settings
    serverName = settings.serverName ?? address.host
    guard OpenSSLLibrary.start(), let context = unsafe SSL_CTX_new(TLS_client_method()) else {
      throw Self.outOfMemoryError
    }
    let isConfigured = unsafe !OpenSSLLibrary.ignoresConfiguration || SystemTLSSettings.apply(to: context)
    guard isConfigured, let ssl = unsafe SSL_new(context), let writeBIO = unsafe BIO_new(BIO_s_mem()) else {
      throw Self.outOfMemoryError
    }
    unsafe self.context = context
    unsafe self.ssl = ssl
    unsafe self.writeBIO = writeBIO
    unsafe SSL_set0_wbio(ssl, writeBIO)
    try configure()
  }

  deinit {
    unsafe SSL_free(ssl)
    unsafe SSL_CTX_free(context)
  }

  // MARK: Settings

  private func configure() throws(AMQPError) {
    unsafe SSL_set_options(ssl, Self.noRenegotiationOption)
    let minVersion = Int(TLS1_2_VERSION)
    if unsafe SSL_ctrl(ssl, SSL_CTRL_GET_MIN_PROTO_VERSION, 0, nil) < minVersion {
      guard unsafe SSL_ctrl(ssl, SSL_CTRL_SET_MIN_PROTO_VERSION, minVersion, nil) == 1 else {
        throw AMQPError(.tls, operation: "connect", detail: "OpenSSL cannot require TLS 1.2 or later")
      }
    }
    unsafe SSL_CTX_ctrl(context, SSL_CTRL_SET_SESS_CACHE_MODE, Int(SSL_SESS_CACHE_OFF), nil)
    unsafe SSL_ctrl(ssl, SSL_CTRL_SET_READ_AHEAD, 1, nil)
    let parameters = unsafe SSL_get0_param(ssl)
    // The zone of a link-local address, as in "fe80::1%eth0", is not part of the address in a certificate.
    let name = String(serverName.prefix { $0 != "%" })
    let isIPAddress = unsafe X509_VERIFY_PARAM_set1_ip_asc(parameters, name) == 1
    if settings.sendsServerName, !isIPAddress {
      // SNI is sent only for a name, because RFC 6066 forbids an IP address in it. A name that OpenSSL refuses for its
      // length is not sent, and is still verified.
      _ = unsafe serverName.withCString {
        unsafe SSL_ctrl(
          ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, Int(TLSEXT_NAMETYPE_host_name),
          UnsafeMutableRawPointer(mutating: $0))
      }
    }
    try loadClientCertificate()
    guard settings.verifiesPeer else { return }
    if !isIPAddress {
      unsafe X509_VERIFY_PARAM_set_hostflags(parameters, UInt32(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS))
      // An empty name is refused, because OpenSSL would then accept a certificate for any host.
      guard !serverName.isEmpty, unsafe X509_VERIFY_PARAM_set1_host(parameters, serverName, 0) == 1 else {
        throw AMQPError(
          .tls, operation: "connect",
          detail: "the broker's certificate cannot be verified without a valid host name")
      }
    }
    unsafe SSL_set_verify(ssl, SSL_VERIFY_PEER, nil)
    // The callback need not retain this object, because the context does not outlive it.
    unsafe SSL_CTX_set_cert_verify_callback(
      context,
      { store, owner in
        guard let store = unsafe store, let owner = unsafe owner else { return 0 }
        let session = unsafe Unmanaged<TLSSession>.fromOpaque(owner).takeUnretainedValue()
        return unsafe session.verifyCertificate(in: store) ? 1 : 0
      }, Unmanaged.passUnretained(self).toOpaque())
    try loadAuthorities()
  }

  private func loadAuthorities() throws(AMQPError) {
    guard let file = settings.caFile else {
      hasAuthorities = unsafe Certificates.loadSystemAuthorities(into: context)
      return
    }
    try file.checkReadable()
    guard unsafe SSL_CTX_load_verify_locations(context, file.cString, nil) == 1 else {
      throw AMQPError(.badFile, operation: "connect", detail: "'\(file)' contains no CA certificates (PEM)")
    }
  }

  private func loadClientCertificate() throws(AMQPError) {
    guard let certificate = settings.certificateFile, let key = settings.keyFile else { return }
    try certificate.checkReadable()
    try key.checkReadable()
    guard unsafe SSL_use_certificate_chain_file(ssl, certificate.cString) == 1 else {
      throw AMQPError(
        .badFile, operation: "connect", detail: "'\(certificate)' contains no certificate (PEM)")
    }
    // This callback only records that the key is encrypted. Without it, OpenSSL would ask for a pass phrase at the
    // terminal, which a cron job does not have.
    unsafe SSL_set_default_passwd_cb(ssl) { _, _, _, wasAsked in
      unsafe wasAsked?.assumingMemoryBound(to: Bool.self).pointee = true
      return 0
    }
    var isEncrypted = false
    ERR_clear_error()
    let isLoaded = unsafe withUnsafeMutablePointer(to: &isEncrypted) { pointer in
      unsafe SSL_set_default_passwd_cb_userdata(ssl, pointer)
      defer { unsafe SSL_set_default_passwd_cb_userdata(ssl, nil) }
      return unsafe SSL_use_PrivateKey_file(ssl, key.cString, SSL_FILETYPE_PEM) == 1
    }
    guard !isLoaded else { return }
    let code = ERR_peek_last_error()
    let reason =
      if isEncrypted {
        "is encrypted, and workq cannot ask for the pass phrase; to decrypt it, use 'openssl pkey'"
      } else if ERR_GET_LIB(code) == ERR_LIB_X509 && ERR_GET_REASON(code) == X509_R_KEY_VALUES_MISMATCH {
        "is not the key of '\(certificate)'"
      } else {
        "contains no key (PEM)"
      }
    throw AMQPError(.badFile, operation: "connect", detail: "'\(key)' \(reason)")
  }

  // MARK: The handshake

  /// Begins the handshake on a connected socket, which the caller keeps and closes.
  func beginHandshake(on descriptor: Int32) throws(AMQPError) {
    guard let socket = unsafe BIO_new_socket(descriptor, BIO_NOCLOSE) else { throw Self.outOfMemoryError }
    unsafe SSL_set0_rbio(ssl, socket)
    unsafe SSL_set_connect_state(ssl)
    self.descriptor = descriptor
  }

  /// Continues the handshake as far as possible without blocking.
  ///
  /// - Returns: Whether the handshake is complete.
  /// - Throws: `tls` if either side refuses the other, and `noBroker` if the peer does not use TLS, closes the
  ///   connection or is still silent at `deadline`.
  func continueHandshake(by deadline: Instant) throws(AMQPError) -> Bool {
    switch perform("connect", { unsafe SSL_do_handshake(ssl) }) {
    case .transferred: return true
    case .wouldBlock where !deadline.hasPassed: return false
    case .wouldBlock:
      throw AMQPError(.noBroker, operation: "connect", detail: "the TLS handshake had no answer in time")
    case .endOfStream, .failed:
      if let verificationFailureReason {
        throw AMQPError(.tls, operation: "connect", detail: verificationFailureReason)
      }
      let detail = "the server closed the connection during the TLS handshake"
      throw handshakeError(operation: "connect") ?? AMQPError(.noBroker, operation: "connect", detail: detail)
    }
  }

  private static var outOfMemoryError: AMQPError {
    AMQPError(.resourceShortage, operation: "connect", detail: "no memory is left for TLS")
  }

  // MARK: Bytes

  /// Whether OpenSSL may hold input that `read(into:)` can return without reading the socket.
  ///
  /// `SSL_has_pending` alone is not enough, because it also counts the bytes of an incomplete record.
  var hasBufferedInput: Bool { unsafe !awaitsInput && SSL_has_pending(ssl) == 1 }

  func read(into buffer: UnsafeMutableRawBufferPointer) -> Transport.IOResult {
    let result = perform("read from the broker") {
      unsafe SSL_read(ssl, buffer.baseAddress, Int32(clamping: buffer.count))
    }
    awaitsInput = if case .wouldBlock = result { true } else { false }
    return result
  }

  /// Encrypts and sends a prefix of `bytes`, unless earlier encrypted bytes are still unsent.
  func write(_ bytes: UnsafeRawBufferPointer) -> Transport.IOResult {
    if case .failed(let error) = flush() { return .failed(error) }
    guard !hasBufferedOutput else { return .wouldBlock }
    return perform("send to the broker") {
      unsafe SSL_write(ssl, bytes.baseAddress, Int32(min(bytes.count, Self.maxWriteSize)))
    }
  }

  /// Whether there are encrypted bytes that the socket has not accepted yet.
  var hasBufferedOutput: Bool { unsafe !unsentCiphertext.isEmpty || BIO_ctrl_pending(writeBIO) > 0 }

  /// Sends as many encrypted bytes as the socket accepts, and returns their number.
  func flush() -> Transport.IOResult {
    var sent = 0
    while true {
      if unsentCiphertext.isEmpty {
        let count = Int(unsafe BIO_ctrl_pending(writeBIO))
        guard count > 0 else { return .transferred(sent) }
        unsentCiphertext = unsafe [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
          filled = Int(max(0, unsafe BIO_read(writeBIO, buffer.baseAddress, Int32(count))))
        }[...]
      }
      let result = unsafe unsentCiphertext.withUnsafeBytes { unsafe Transport.send($0, to: descriptor) }
      guard case .transferred(let count) = result else {
        return result == .wouldBlock ? .transferred(sent) : result
      }
      unsentCiphertext = unsentCiphertext.dropFirst(count)
      sent += count
    }
  }

  /// Sends close_notify, if the socket accepts it.
  func sendCloseNotify() {
    ERR_clear_error()
    unsafe SSL_shutdown(ssl)
    _ = flush()
  }

  /// Calls an OpenSSL function that does I/O, sends the output that it has produced, and translates its result.
  private func perform(_ operation: String, _ call: () -> Int32) -> Transport.IOResult {
    ERR_clear_error()
    let count = call()
    let reason = unsafe SSL_get_error(ssl, count)
    if count <= 0 && reason != SSL_ERROR_WANT_READ && reason != SSL_ERROR_ZERO_RETURN {
      lastErrorCode = ERR_peek_error()
    }
    // An error is ignored here, because the bytes that were read still count, and the next flush fails again.
    _ = flush()
    guard count <= 0 else { return .transferred(Int(count)) }
    switch reason {
    case SSL_ERROR_WANT_READ: return .wouldBlock
    case SSL_ERROR_ZERO_RETURN: return .endOfStream
    default:
      // The end of the stream is accepted without close_notify, because AMQP's frames show whether the data is
      // complete.
      if lastErrorCode == 0 || ERR_GET_REASON(lastErrorCode) == SSL_R_UNEXPECTED_EOF_WHILE_READING {
        return .endOfStream
      }
      let detail = "TLS failed: \(Self.reasonText(for: lastErrorCode))"
      return .failed(AMQPError(.connectionLost, operation: operation, detail: detail))
    }
  }

  // MARK: Reasons

  /// Returns why the handshake has failed, or nil if the last failure was not an error of the TLS protocol.
  func handshakeError(operation: String) -> AMQPError? {
    let code = lastErrorCode
    let hasCertificate = settings.certificateFile != nil
    guard code != 0, ERR_GET_LIB(code) == ERR_LIB_SSL else { return nil }
    let text = Self.reasonText(for: code)
    let explanation: String
    switch ERR_GET_REASON(code) {
    case SSL_R_WRONG_VERSION_NUMBER, SSL_R_HTTP_REQUEST, SSL_R_HTTPS_PROXY_REQUEST:
      // The kind is transient, because the peer may be a proxy whose broker is not ready yet.
      return AMQPError(.noBroker, operation: operation, detail: "the server there does not use TLS")
    case SSL_R_UNSUPPORTED_PROTOCOL, SSL_R_TLSV1_ALERT_PROTOCOL_VERSION, SSL_R_VERSION_TOO_LOW:
      let minVersion = unsafe SSL_ctrl(ssl, SSL_CTRL_GET_MIN_PROTO_VERSION, 0, nil)
      explanation =
        minVersion == TLS1_3_VERSION
        ? "openssl.cnf requires TLS 1.3, which the broker does not support"
        : "workq supports TLS 1.2 and 1.3, but the broker supports neither"
    case SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE where !hasCertificate,
      SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
      explanation = "the broker refused TLS; it may require a client certificate (see --cert and --key)"
    // Reasons above this offset are alerts that the peer has sent.
    case let reason where reason > SSL_AD_REASON_OFFSET:
      explanation =
        "the broker refused TLS\(hasCertificate ? ", probably the client certificate" : ""): \(text)"
    case SSL_R_UNEXPECTED_EOF_WHILE_READING: return nil
    default: explanation = "TLS failed: \(text)"
    }
    return AMQPError(.tls, operation: operation, detail: explanation)
  }

  private static func reasonText(for code: UInt) -> String {
    unsafe ERR_reason_error_string(code).map { unsafe String(cString: $0) } ?? "error \(code)"
  }

  /// Verifies the chain, the dates and the name of the broker's certificate, and records the reason for a failure.
  private func verifyCertificate(in store: OpaquePointer) -> Bool {
    if unsafe X509_verify_cert(store) == 1 { return true }
    verificationFailureReason = unsafe Certificates.verificationFailureReason(
      in: store, for: serverName, hasAuthorities: hasAuthorities)
    return false
  }
}

extension FilePath {
  /// Throws `badFile` if this process may not read the file.
  fileprivate func checkReadable() throws(AMQPError) {
    guard unsafe access(cString, R_OK) != 0 else { return }
    let cause = SystemError(code: errno)
    throw AMQPError(.badFile, operation: "connect", detail: "cannot read '\(self)': \(cause.description)")
  }
}
