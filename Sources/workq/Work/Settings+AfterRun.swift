internal import AMQP
internal import SystemSupport

extension Settings {
  /// How long a last count may delay the worker's exit, for each broker, so that the count can pass a silent node.
  ///
  /// This time also outlasts the verification of a quorum queue's count of zero.
  private static let timeoutPerBroker: Duration = .seconds(5)

  /// Connects for a count on which the exit code or the last line of a stopped worker depends.
  func withConnectionAfterRun(body: (inout Connection) throws -> Void) throws {
    var settings: Settings = self
    // With a longer `--connect-timeout`, one silent node would use up the time of the other brokers.
    settings.connection.connectTimeout = min(connection.connectTimeout, Self.timeoutPerBroker)
    let brokers: BrokerList = try settings.connection.resolveBrokers(console: output.console)
    let deadline: Instant = .after(Self.timeoutPerBroker * brokers.addresses.count)
    try settings.withConnection(for: "work", by: deadline) { connection, _ in try body(&connection) }
  }
}
