/// The brokers to connect to, in the order in which they are tried.
///
/// The list is refreshed for each new connection, because a file that holds the URL or the password can change. A worker's
/// further connections use a `LoginCache` instead.
package final class BrokerList {
  /// The addresses at the last call of `refresh()`.
  package private(set) var addresses: [Address]
  /// Whether a new password can reach this process, which a pipe or a variable does not allow.
  package let canRenewPassword: Bool
  private let reload: (() -> [Address]?)?
  /// The `Address.location` of the broker that has last accepted a log-in; nil before the first log-in.
  package private(set) var lastReachedLocation: String?

  /// Creates a list that `reload` keeps up to date.
  ///
  /// `reload` returns the current addresses. If it cannot find them out, it returns nil, and the list stays as it is.
  package init(_ addresses: [Address], canRenewPassword: Bool = false, reload: (() -> [Address]?)? = nil) {
    self.addresses = addresses
    self.canRenewPassword = canRenewPassword
    self.reload = reload
  }

  /// Whether the addresses, or their credentials, can change while the process runs.
  package var canChange: Bool { reload != nil }

  /// Reloads the addresses, and returns them.
  package func refresh() -> [Address] {
    if let current = reload?() { addresses = current }
    return addresses
  }

  /// Reloads the addresses, and returns `address` with the credentials that the list now has for its broker.
  ///
  /// An address whose broker is no longer listed stays as it is.
  package func refreshingLogin(of address: Address) -> Address {
    let candidates = refresh().compactMap(address.with(loginOf:))
    // A list may name one broker twice, so that a second password is tried after the first.
    return candidates.contains(address) ? address : candidates.first ?? address
  }

  /// Records that the broker at `address` has accepted a log-in.
  package func recordLogin(at address: Address) { lastReachedLocation = address.location }

  package var locations: String { addresses.locations }
}
