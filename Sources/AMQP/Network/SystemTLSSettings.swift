internal import COpenSSL

/// The administrator's settings for all TLS connections, such as `MinProtocol`, where OpenSSL does not load openssl.cnf.
enum SystemTLSSettings {
  /// Applies the section `system_default` of openssl.cnf, and ignores a missing or malformed file, as OpenSSL does.
  ///
  /// - Returns: False if there is no memory.
  static func apply(to context: OpaquePointer) -> Bool {
    let path = unsafe CONF_get1_default_config_file()
    let file = unsafe NCONF_new(nil)
    let commands = unsafe SSL_CONF_CTX_new()
    defer {
      unsafe SSL_CONF_CTX_free(commands)
      unsafe NCONF_free(file)
      unsafe CRYPTO_free(path, nil, 0)
      ERR_clear_error()
    }
    guard unsafe path != nil, unsafe file != nil, unsafe commands != nil else { return false }
    guard unsafe NCONF_load(file, path, nil) > 0,
      let mainSection = unsafe NCONF_get_string(file, nil, "openssl_conf"),
      let tlsSection = unsafe NCONF_get_string(file, mainSection, "ssl_conf"),
      let defaultSection = unsafe NCONF_get_string(file, tlsSection, "system_default"),
      let lines = unsafe NCONF_get_section(file, defaultSection)
    else { return true }
    unsafe SSL_CONF_CTX_set_flags(commands, UInt32(SSL_CONF_FLAG_FILE | SSL_CONF_FLAG_CLIENT))
    unsafe SSL_CONF_CTX_set_ssl_ctx(commands, context)
    for index in unsafe 0..<OPENSSL_sk_num(lines) {
      let line = unsafe OPENSSL_sk_value(lines, index).assumingMemoryBound(to: CONF_VALUE.self).pointee
      // A prefix lets a command occur twice, as in Red Hat's `TLS.MinProtocol` and `DTLS.MinProtocol`.
      let command = unsafe String(cString: line.name).split(separator: ".", maxSplits: 1).last ?? ""
      // A line that fails is skipped, because the file may be meant for another version of OpenSSL.
      unsafe SSL_CONF_cmd(commands, String(command), line.value)
    }
    return unsafe SSL_CONF_CTX_finish(commands) == 1
  }
}
