/// The credentials with which a worker opens further connections to the brokers that it consumes from.
///
/// A file with the URL or the password may be on a stalled mount, where a read would block the worker's loop. So the cache
/// keeps the login that has last worked, and refreshes the `BrokerList` only after a refusal. A new login never changes the
/// host, port or virtual host of an address.
package final class LoginCache {
  private struct Entry {
    let login: Address
    /// The addresses of the list when `login` was chosen.
    let listedAddresses: [Address]
  }

  private let brokers: BrokerList
  /// The entries by `Address.location`.
  private var entries: [String: Entry] = [:]

  package init(brokers: BrokerList) { self.brokers = brokers }

  /// Returns `address` with the credentials to try first, without reading a file.
  package func currentLogin(for address: Address) -> Address {
    entries[address.location].flatMap { address.with(loginOf: $0.login) } ?? address
  }

  /// Makes the credentials of `address` the first to try at its broker.
  package func select(_ address: Address) {
    entries[address.location] = Entry(login: address, listedAddresses: brokers.addresses)
  }

  /// Refreshes the list, and selects its first login for the broker of `address` that is not among `refusedLogins`.
  ///
  /// - Returns: Whether there is such a login.
  func selectOtherLogin(for address: Address, refusedLogins: [Address]) -> Bool {
    let candidates = brokers.refresh().compactMap(address.with(loginOf:))
    guard let login = candidates.first(where: { !refusedLogins.contains($0) }) else { return false }
    select(login)
    return true
  }

  /// Refreshes the list after a missing permission or a limit, because the list may name another user by now.
  func handleRefusal(at address: Address) {
    let addresses = brokers.refresh()
    // In an unchanged list, the logins before the current one have been refused already.
    guard addresses != entries[address.location]?.listedAddresses else { return }
    if let login = addresses.compactMap(address.with(loginOf:)).first { select(login) }
  }
}
