internal import SystemSupport

/// Writes the URL from which `Address.init(url:isShared:)` makes an equal address.
extension Address {
  /// The URL, **with the password**, for a process that may have another working directory.
  package var secretURL: String {
    let scheme = tls == nil ? "amqp" : "amqps"
    let login = "\(Self.percentEncode(username)):\(Self.percentEncode(password))"
    let hostName = Self.percentEncode(host, keeping: ":")
    let authority = host.contains(":") ? "[\(hostName)]:\(port)" : "\(hostName):\(port)"
    let query = parameters.isEmpty ? "" : "?\(parameters.joined(separator: "&"))"
    return "\(scheme)://\(login)@\(authority)/\(Self.percentEncode(vhost))\(query)"
  }

  /// The parameters of the query, as `NAME=VALUE`.
  private var parameters: [String] {
    let values: KeyValuePairs<String, String?> = [
      "heartbeat": heartbeat.map { "\($0.components.seconds)" },
      "connection_timeout": connectTimeout.map { "\($0.milliseconds)" },
      "auth_mechanism": mechanism == .external ? "external" : nil,
      "cacertfile": tls?.caFile.map(Self.absolutePath),
      "certfile": tls?.certificateFile.map(Self.absolutePath),
      "keyfile": tls?.keyFile.map(Self.absolutePath),
      "verify": tls?.verifiesPeer == false ? "verify_none" : nil,
      "server_name_indication": tls?.sendsServerName == false ? "disable" : tls?.serverName,
    ]
    return values.compactMap { name, value in value.map { "\(name)=\(Self.percentEncode($0, keeping: "/"))" }
    }
  }

  private static func absolutePath(_ path: FilePath) -> String {
    guard path.bytes.first != UInt8(ascii: "/"), let directory = FilePath.currentDirectory else {
      return path.description
    }
    return "\(directory)/\(path)"
  }

  /// Encodes all bytes but the unreserved characters of RFC 3986, and those of `keptCharacters`.
  private static func percentEncode(_ text: String, keeping keptCharacters: String = "") -> String {
    text.utf8.map { byte in
      let character = Character(Unicode.Scalar(byte))
      let isAlphanumeric = character.isASCII && (character.isLetter || character.isNumber)
      if isAlphanumeric || "-._~\(keptCharacters)".contains(character) { return String(character) }
      return "%\(byte < 16 ? "0" : "")\(String(byte, radix: 16))"
    }.joined()
  }
}
