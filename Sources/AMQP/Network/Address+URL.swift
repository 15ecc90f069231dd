internal import SystemSupport

/// Parses broker URLs according to RabbitMQ's URI and URI query specifications, with two additions.
///
/// 1. "amqp://host/" means the virtual host "/".
/// 2. A password may contain a raw "@".
///
/// rabbitmq-c's parser is not used, because it reads "amqp://host/" as the virtual host "", supports neither queries
/// nor UTF-8, and gives a user without a password the password "guest".
///
/// An error names the part of the URL that is wrong. It never quotes the text before the "@", which holds the password.
extension Address {
  private static let defaultTLSPort: UInt16 = 5671
  /// An error or a warning shows at most this many characters of a parameter's name.
  private static let maxShownNameLength: Int = 40
  private static let space: UInt8 = 0x20
  private static let delete: UInt8 = 0x7f

  /// Parses one URL.
  ///
  /// `isShared` says that other programs read the URL, too, so that parameters which workq does not know are ignored.
  ///
  /// - Throws: `badAddress`.
  package init(url: String, isShared: Bool = false) throws(AMQPError) {
    var trimmed = Array(url.utf8.drop { Self.isBlank($0) })
    while trimmed.last.map(Self.isBlank) == true { trimmed.removeLast() }
    let (scheme, remainder) = try Self.splitScheme(of: trimmed)
    if let control = trimmed.first(where: { $0 <= Self.space || $0 == Self.delete }) {
      throw Self.badURLError(
        control == Self.space ? "it contains a space; write %20" : "it contains a control character")
    }
    guard !url.unicodeScalars.contains("\u{a0}") else {
      throw Self.badURLError("it contains a non-breaking space")
    }
    self.init()
    if scheme == "amqps" {
      tls = TLSSettings()
      port = Self.defaultTLSPort
    }
    guard !remainder.contains(UInt8(ascii: "#")) else {
      throw Self.badURLError("it contains a '#'; write %23")
    }
    // The user and the password come before the last "@". If that "@" might belong to a parameter, the URL is refused,
    // because otherwise half a password could be taken for a parameter and shown in an error.
    let (userInfo, location) = remainder.split(atLast: "@")
    if let userInfo, userInfo.contains(UInt8(ascii: "?")) {
      throw Self.badURLError(
        "it contains a '?' before a '@'; write %3f in a password, and %40 in a parameter")
    }
    let (base, query) = location.split(atFirst: "?")
    let (authority, path) = base.split(atFirst: "/")
    if let userInfo { try readUserInfo(userInfo) }
    try readAuthority(authority)
    if let path { try readPath(path) }
    if let query { try readQuery(query, isShared: isShared) }
  }

  /// Parses a list of URLs that are separated by commas.
  ///
  /// Only a comma in front of "amqp://" or "amqps://" separates two URLs, so a password may contain commas.
  ///
  /// - Throws: `badAddress`, whose detail says which of several URLs is malformed.
  package static func parseList(_ text: String, isShared: Bool = false) throws(AMQPError) -> [Address] {
    var parts: [String] = []
    // Trailing commas are dropped, because they would otherwise become part of the last URL.
    var list = text[...]
    while let last = list.last, last == "," || last.isWhitespace { list.removeLast() }
    for piece in list.split(separator: ",", omittingEmptySubsequences: false) {
      let start = piece.drop { $0 == " " }.lowercased()
      if parts.isEmpty || start.hasPrefix("amqp://") || start.hasPrefix("amqps://") {
        parts.append(String(piece))
      } else {
        parts[parts.count - 1] += "," + piece
      }
    }
    var addresses: [Address] = []
    for (index, part) in parts.enumerated() {
      do throws(AMQPError) {
        addresses.append(try Address(url: part, isShared: isShared))
      } catch {
        guard parts.count > 1 else { throw error }
        throw error.with(detail: "URL \(index + 1) of \(parts.count): \(error.detail)")
      }
    }
    return addresses
  }

  // MARK: The parts

  private static func splitScheme(
    of url: [UInt8]
  ) throws(AMQPError) -> (scheme: String, remainder: ArraySlice<UInt8>) {
    for scheme in ["amqp", "amqps"] {
      let start = "\(scheme)://"
      if String(decoding: url.prefix(start.utf8.count), as: UTF8.self).lowercased() == start {
        return (scheme, url.dropFirst(start.utf8.count))
      }
    }
    throw badURLError(
      "it does not begin with amqp:// or amqps://; is there a quote or a variable's name before it?")
  }

  private mutating func readUserInfo(_ bytes: ArraySlice<UInt8>) throws(AMQPError) {
    let (name, password) = bytes.split(atFirst: ":")
    guard let password else { throw Self.badURLError("it has a user name without a password") }
    // The name may be empty, because with OAuth, the password is a token that names the user.
    username = try Self.percentDecode(name, partName: "user name")
    self.password = try Self.percentDecode(password, partName: "password")
  }

  private mutating func readAuthority(_ bytes: ArraySlice<UInt8>) throws(AMQPError) {
    guard !bytes.contains(UInt8(ascii: ",")) else {
      throw Self.badURLError(
        "its host contains a ','; in a list, each URL must begin with amqp:// or amqps://")
    }
    var (hostText, portText) = bytes.split(atFirst: ":")
    if bytes.first == UInt8(ascii: "[") {
      let (address, suffix) = bytes.dropFirst().split(atFirst: "]")
      guard let suffix, suffix.isEmpty || suffix.first == UInt8(ascii: ":"), !address.isEmpty else {
        throw Self.badURLError("its IPv6 address does not have the form [::1]")
      }
      hostText = address
      portText = suffix.isEmpty ? nil : suffix.dropFirst()
    }
    if !hostText.isEmpty { host = try Self.percentDecode(hostText, partName: "host") }
    guard let portText else { return }
    guard !portText.contains(UInt8(ascii: ":")) else {
      throw Self.badURLError(
        "its host contains several ':'; write an IPv6 address in brackets, and then the port: [::1]:5672")
    }
    port = UInt16(
      try Self.parseNumber(portText, in: 1...65_535, errorDetail: "its port is not a number from 1 to 65535"))
  }

  private mutating func readPath(_ bytes: ArraySlice<UInt8>) throws(AMQPError) {
    if let slash = bytes.lastIndex(of: UInt8(ascii: "/")) {
      // The URLs of Symfony Messenger end with a queue. Only a plain name is shown, because other text may be a secret.
      let lastPart = String(decoding: bytes[(slash + 1)...], as: UTF8.self)
      let isPlainName: Bool =
        lastPart.count <= Self.maxShownNameLength
        && lastPart.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "._-".contains($0)) }
      let subject: String = isPlainName ? "'\(lastPart)'" : "the last part"
      let advice: String =
        lastPart.isEmpty ? "" : "if \(subject) is a queue, it belongs after -q; otherwise, "
      throw Self.badURLError("its virtual host contains a '/'; \(advice)write %2f")
    }
    if !bytes.isEmpty { vhost = try Self.percentDecode(bytes, partName: "virtual host") }
    guard vhost.utf8.count <= ShortString.maxLength else {
      throw Self.badURLError("its virtual host is longer than \(ShortString.maxLength) bytes")
    }
  }

  // MARK: The query

  /// The parameters that are documented for RabbitMQ's own client, and have no effect in workq.
  private static let unusedParameterNames: [String] = [
    "channel_max", "frame_max", "depth", "password", "fail_if_no_peer_cert", "customize_hostname_check",
  ]
  private static let commonParameterNames: [String] = ["heartbeat", "connection_timeout", "auth_mechanism"]
  private static let tlsParameterNames: [String] = [
    "cacertfile", "certfile", "keyfile", "verify", "server_name_indication",
  ]

  private mutating func readQuery(_ bytes: ArraySlice<UInt8>, isShared: Bool) throws(AMQPError) {
    let usedNames = Self.commonParameterNames + (tls == nil ? [] : Self.tlsParameterNames)
    var mechanisms: [Mechanism] = []
    for pair in bytes.split(separator: UInt8(ascii: "&")) {
      let (key, value) = pair.split(atFirst: "=")
      let name = try Self.percentDecode(key, partName: "query")
      let shown = String(name.unicodeScalars.prefix(Self.maxShownNameLength)).sanitized
      let isForOtherProgram = isShared && !usedNames.contains(name)
      if Self.unusedParameterNames.contains(name) || isForOtherProgram {
        ignoredParameters.append(shown)
        continue
      }
      guard let value, !value.isEmpty else { throw Self.badURLError("its parameter '\(shown)' has no value") }
      let text = try Self.percentDecode(value, partName: "parameter '\(shown)'")
      switch name {
      case "auth_mechanism":
        // PLAIN is used in place of AMQPLAIN, because a broker that offers AMQPLAIN also offers PLAIN.
        let mechanismName = text.uppercased().replacing("AMQPLAIN", with: "PLAIN")
        guard let mechanism = Mechanism(rawValue: mechanismName) else {
          throw Self.badURLError("auth_mechanism is neither plain nor external")
        }
        mechanisms.append(mechanism)
      case _ where usedNames.contains(name): try readParameter(name, value: text)
      case _ where Self.tlsParameterNames.contains(name): throw Self.badURLError("\(name) needs amqps://")
      default: throw Self.badURLError("its parameter '\(shown)' is unknown")
      }
    }
    if !mechanisms.isEmpty {
      // The first usable mechanism is chosen. EXTERNAL is usable only with TLS.
      guard let first = mechanisms.first(where: { $0 == .plain || tls != nil }) else {
        throw Self.badURLError("auth_mechanism=external needs amqps://")
      }
      mechanism = first
    }
    guard (tls?.certificateFile == nil) == (tls?.keyFile == nil) else {
      throw Self.badURLError("certfile and keyfile need each other")
    }
  }

  /// Applies a known parameter other than `auth_mechanism`; if a parameter is repeated, the last value counts.
  private mutating func readParameter(_ name: String, value: String) throws(AMQPError) {
    func number(upTo limit: Int) throws(AMQPError) -> Int {
      try Self.parseNumber(
        value.utf8, in: 0...limit, errorDetail: "\(name) is not a whole number up to \(limit)")
    }
    switch (name, value) {
    case ("heartbeat", _): heartbeat = .seconds(try number(upTo: 65_535))
    case ("connection_timeout", _): connectTimeout = .milliseconds(try number(upTo: 1 << 31))
    case ("cacertfile", _): tls?.caFile = FilePath(value)
    case ("certfile", _): tls?.certificateFile = FilePath(value)
    case ("keyfile", _): tls?.keyFile = FilePath(value)
    case ("verify", "verify_peer"): tls?.verifiesPeer = true
    case ("verify", "verify_none"): tls?.verifiesPeer = false
    case ("verify", _): throw Self.badURLError("verify is neither verify_peer nor verify_none")
    default:
      // In RabbitMQ's own client (`amqp_uri`), "disable" is no host name, but turns SNI off.
      let isDisabled = value == "disable"
      tls?.sendsServerName = !isDisabled
      tls?.serverName = isDisabled ? nil : value
    }
  }

  // MARK: Text

  private static func badURLError(_ detail: String) -> AMQPError {
    AMQPError(.badAddress, operation: "read the broker's URL", detail: "not a broker's URL: \(detail)")
  }

  /// Returns whether `byte` is ASCII whitespace.
  private static func isBlank(_ byte: UInt8) -> Bool {
    byte == space || (0x09...0x0d).contains(byte)
  }

  private static func percentDecode(_ bytes: ArraySlice<UInt8>, partName: String) throws(AMQPError) -> String
  {
    let pieces = bytes.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false)
    var result = Array(pieces[0])
    for piece in pieces.dropFirst() {
      let digits = piece.prefix(2)
      guard digits.count == 2, digits.allSatisfy({ Unicode.Scalar($0).properties.isASCIIHexDigit }),
        let byte = UInt8(String(decoding: digits, as: UTF8.self), radix: 16)
      else {
        throw badURLError(
          "its \(partName) has a '%' without two hexadecimal digits after it; for '%', write %25")
      }
      guard byte > 0 else { throw badURLError("its \(partName) contains a %00") }
      result.append(byte)
      result += piece.dropFirst(2)
    }
    guard let text = String(validating: result, as: UTF8.self) else {
      throw badURLError("its \(partName) is not UTF-8")
    }
    return text
  }

  /// Parses a decimal number that consists only of digits, without a sign or blanks.
  private static func parseNumber(
    _ digits: some Collection<UInt8>, in range: ClosedRange<Int>, errorDetail: String
  ) throws(AMQPError) -> Int {
    guard digits.allSatisfy(\.isASCIIDigit),
      let number = Int(String(decoding: digits, as: UTF8.self)), range.contains(number)
    else { throw badURLError(errorDetail) }
    return number
  }
}

extension ArraySlice<UInt8> {
  /// Returns the bytes before and after the first `separator`; without a separator, the second part is nil.
  fileprivate func split(atFirst separator: Unicode.Scalar) -> (ArraySlice, ArraySlice?) {
    guard let index = firstIndex(of: UInt8(ascii: separator)) else { return (self, nil) }
    return (self[..<index], self[(index + 1)...])
  }

  /// Returns the bytes before and after the last `separator`; without a separator, the first part is nil.
  fileprivate func split(atLast separator: Unicode.Scalar) -> (ArraySlice?, ArraySlice) {
    guard let index = lastIndex(of: UInt8(ascii: separator)) else { return (nil, self) }
    return (self[..<index], self[(index + 1)...])
  }
}
