package import SystemSupport

/// A broker's host, port and virtual host, and how to log in.
package struct Address: Equatable, Sendable {
  /// The certificates and checks of a TLS connection.
  package struct TLSSettings: Equatable, Sendable {
    /// The file with the trusted CA certificates (PEM), or nil to use the system's certificates.
    package var caFile: FilePath?
    package var certificateFile: FilePath?
    package var keyFile: FilePath?
    package var verifiesPeer: Bool = true
    /// The name that the broker's certificate must have, or nil to use the host.
    package var serverName: String?
    /// Whether the handshake names the server (SNI); the certificate is verified either way.
    package var sendsServerName: Bool = true

    package init() {}
  }

  /// A SASL mechanism, whose raw value is the name under which brokers offer it.
  package enum Mechanism: String, Sendable {
    /// A user name and a password.
    case plain = "PLAIN"
    /// The client certificate (rabbitmq_auth_mechanism_ssl).
    case external = "EXTERNAL"
  }

  /// The host's name or IP address; an IPv6 address has no brackets.
  package var host: String = "localhost"
  package var port: UInt16 = 5672
  package var vhost: String = "/"
  package var username: String = "guest"
  package var password: String = "guest"
  package var mechanism: Mechanism = .plain
  /// The settings for TLS, or nil for a plain connection.
  package var tls: TLSSettings?
  /// The URL's `heartbeat`, which overrides `Connection.Options.heartbeat`; zero turns heartbeats off.
  package var heartbeat: Duration?
  /// The URL's `connection_timeout`, which overrides `Connection.Options.connectTimeout`.
  package var connectTimeout: Duration?
  /// The only IP address of the host that may be connected to, or nil to resolve the host's name.
  var pinnedEndpoint: HostResolver.Endpoint?
  /// The names of the URL's parameters that have no effect.
  package internal(set) var ignoredParameters: [String] = []

  /// The address and the credentials of a newly installed broker on this machine.
  package static let localDefault: Address = Address()

  /// Whether there is a password other than that of the default user, guest.
  package var hasSecretPassword: Bool { !password.isEmpty && (username, password) != ("guest", "guest") }

  /// Returns this address with the credentials and certificates of `other`.
  ///
  /// The result is nil if `other` has another host, port or virtual host.
  func with(loginOf other: Address) -> Address? {
    guard (host, port, vhost) == (other.host, other.port, other.vhost) else { return nil }
    var address = self
    address.username = other.username
    address.password = other.password
    address.mechanism = other.mechanism
    address.tls = other.tls
    return address
  }

  /// The address as "host:port/vhost" for messages, without credentials and with control characters percent-encoded.
  package var location: String {
    let name = host.contains(":") ? "[\(host)]" : host
    let path = vhost == "/" ? "" : vhost
    return "\(name):\(port)/\(path)".replacingControlCharacters {
      "%\($0 < 16 ? "0" : "")\(String($0, radix: 16))"
    }
  }
}

extension [Address] {
  /// The locations of all addresses, separated by commas, for messages.
  package var locations: String { map(\.location).joined(separator: ", ") }
}
