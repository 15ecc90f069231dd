internal import AMQP

/// What the worker knows about the broker that delivers its tasks.
///
/// The consumers record what they learn here, and the other parts only read it.
final class SourceBroker {
  private let configuredBrokers: BrokerList
  private let loginCache: LoginCache
  /// The broker of the consumer that was selected last; nil before the first connection.
  private(set) var address: Address?
  /// The configured brokers when that consumer was selected; a file may name others by now.
  private var nodes: [Address] = []
  private(set) var version: BrokerVersion?
  /// How long the broker lets the worker hold an unacked task.
  private(set) var consumerTimeout: ConsumerTimeout = ConsumerTimeout()
  /// Whether the worker has reported that it is consuming, which it does once for all its queues.
  private(set) var hasBeenAnnounced: Bool = false

  init(configuredBrokers: BrokerList) {
    self.configuredBrokers = configuredBrokers
    loginCache = LoginCache(brokers: configuredBrokers)
  }

  /// Returns the options for a connection other than a consumer's, which uses the login that has last worked.
  func furtherConnectionOptions(_ options: Connection.Options) -> Connection.Options {
    var options = options
    options.loginCache = loginCache
    return options
  }

  /// Returns the options of an outbox that publishes to `publishingTargets`.
  func outboxOptions(_ options: Connection.Options) -> OutboxOptions {
    OutboxOptions(brokers: publishingTargets, connectionOptions: furtherConnectionOptions(options))
  }

  /// The brokers to which copies, outputs and completions are published: only this broker, with the cached login.
  ///
  /// New connections may go to another of the configured brokers by now. If that is not a node of the same cluster, a
  /// copy published there would never reach this worker's queue.
  var publishingTargets: BrokerList {
    BrokerList(configuredBrokers.addresses) { [self] in publishingAddresses }
  }

  /// The current addresses of `publishingTargets`.
  var publishingAddresses: [Address] {
    address.map { [loginCache.currentLogin(for: $0)] } ?? configuredBrokers.addresses
  }

  /// The URLs of this broker and of the other nodes of its cluster, with the current password (`--pass-url`).
  var secretURL: String {
    nodes.map { configuredBrokers.refreshingLogin(of: $0).secretURL }.joined(separator: ",")
  }

  /// Makes the broker of a consumer's connection the one to publish to.
  func select(address: Address?, version: BrokerVersion?) {
    self.address = address
    nodes = configuredBrokers.addresses
    self.version = version
  }

  /// Records that the broker has just accepted a consumer's login.
  func recordLogin(_ address: Address) { loginCache.select(address) }

  func recordAnnouncement() { hasBeenAnnounced = true }

  /// Records that the consumers request their own consumer timeout, as RabbitMQ 4.3 allows.
  func recordRequestedTimeout() { consumerTimeout.limit = ConsumerTimeout.requestedLimit }

  /// Records the broker's consumer timeout if that is why it has closed a channel.
  ///
  /// - Returns: The timeout, or nil if the channel was closed for another reason.
  func learnConsumerTimeout(from error: AMQPError) -> Duration? { consumerTimeout.learn(from: error) }
}
