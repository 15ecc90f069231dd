package import SystemSupport

/// A broker's host, port and virtual host, and how to log in.
package struct Address: Equatable, Sendable {
  /// How TLS is to be used; a plain connection has none.
  package struct TLSSettings: Equatable, Sendable {
    /// The CA certificates (PEM); nil means the system's.
    package var caFile: FilePath?
    package var certificateFile: FilePath?
    package var keyFile: FilePath?
    package var verifiesPeer = true
    /// The name in the broker's certificate, if that is not the host.
    package var serverName: String?

    package init() {}
  }

  /// How to authenticate, by the name that brokers offer.
  package enum Mechanism: String, Sendable {
    /// A user name and a password.
    case plain = "PLAIN"
    /// The client certificate (rabbitmq_auth_mechanism_ssl).
    case external = "EXTERNAL"
  }

  /// A name or an IP address, IPv6 without brackets.
  package var host = "localhost"
  package var port: UInt16 = 5672
  package var vhost = "/"
  package var username = "guest"
  package var password = "guest"
  package var mechanism = Mechanism.plain
  package var tls: TLSSettings?
  /// The URL's parameter; zero turns heartbeats off, nil means that it was not given.
  package var heartbeat: Duration?
  /// The URL's parameter for `Connection.Options.connectTimeout`.
  package var connectTimeout: Duration?
  /// The only one of the host's IP addresses to connect to; nil means any.
  var pinnedEndpoint: HostResolver.Endpoint?
  /// The URL's parameters that have no effect.
  package internal(set) var ignoredParameters: [String] = []

  /// The default of a newly installed broker.
  package static let localDefault = Address()

  /// Whether the password is a secret (not the default one).
  package var hasSecretPassword: Bool { !password.isEmpty && (username, password) != ("guest", "guest") }

  /// The same host, port and virtual host with another log-in; nil when that is for another one.
  package func with(loginOf other: Address) -> Address? {
    guard (host, port, vhost) == (other.host, other.port, other.vhost) else { return nil }
    var address = other
    address.pinnedEndpoint = pinnedEndpoint
    return address
  }

  /// "host:port/vhost", for messages: sanitized, without the user and the password.
  package var location: String {
    let name = host.contains(":") ? "[\(host)]" : host
    let path = vhost == "/" ? "" : vhost
    return "\(name):\(port)/\(path)".replacingControlCharacters {
      "%\($0 < 16 ? "0" : "")\(String($0, radix: 16))"
    }
  }
}

extension [Address] {
  /// All their locations, for messages.
  package var locations: String { map(\.location).joined(separator: ", ") }
}

/// The brokers to connect to, in the order to try them; asked again for each new connection, because a file with their
/// URL or password can change.
package final class BrokerList {
  /// The addresses at the last call of `refresh()`.
  package private(set) var addresses: [Address]
  private let reload: () -> [Address]?

  /// `reload` returns the present addresses; nil if they are unknown, so that the last ones are used.
  package init(_ addresses: [Address], reload: @escaping () -> [Address]? = { nil }) {
    (self.addresses, self.reload) = (addresses, reload)
  }

  package func refresh() -> [Address] {
    if let present = reload() { addresses = present }
    return addresses
  }

  package var locations: String { addresses.locations }
}
