/// The brokers to connect to, in the order in which they are tried.
///
/// The list is refreshed for each new connection, because a file that holds the URL or the password can change.
package final class BrokerList {
  /// The addresses at the last call of `refresh()`.
  package private(set) var addresses: [Address]
  private let reload: () -> [Address]?

  /// Creates a list that `reload` keeps up to date.
  ///
  /// `reload` returns the current addresses. If it cannot find them out, it returns nil, and the list stays as it is.
  package init(_ addresses: [Address], reload: @escaping () -> [Address]? = { nil }) {
    self.addresses = addresses
    self.reload = reload
  }

  /// Reloads the addresses, and returns them.
  package func refresh() -> [Address] {
    if let current = reload() { addresses = current }
    return addresses
  }

  package var locations: String { addresses.locations }
}
