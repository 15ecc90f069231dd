package import AMQP

/// The brokers to which an outbox publishes, and the guarantees that it gives.
package struct OutboxOptions {
  /// What to do when the broker returns a message because its queue is missing.
  package enum MissingQueuePolicy: Equatable, Sendable {
    /// Create the queue, and send the message again.
    case create
    /// Send the message again if another client has created the queue meanwhile.
    case resendIfExists
    /// Report the message as unroutable.
    case fail
  }

  package var brokers: BrokerList
  package var connectionOptions: Connection.Options
  /// The operation that timeouts and similar errors name.
  var operation: String = AMQPError.publishOperation
  package var missingQueuePolicy: MissingQueuePolicy = .fail
  /// The type of the work queues that are created, or nil for the default queue.
  package var newQueueType: QueueType?
  /// Whether to use publisher confirms.
  ///
  /// Without them, a message counts as confirmed when a barrier shows that the broker has read it.
  package var usesConfirms: Bool = true
  /// Whether messages can name different exchanges, so that a missing exchange is an error of only one message.
  package var allowsMultipleExchanges: Bool = false
  /// Whether to refuse a message whose headers leave no room in the frame for the headers that the broker adds.
  package var leavesHeadroom: Bool = false
  /// Whether the messages are RPC requests, whose replies arrive on the same channel by direct reply-to.
  package var receivesReplies: Bool = false
  /// How long to wait for a confirm, counted from when the message was written completely.
  package var confirmTimeout: Duration = .seconds(30)
  /// How long to wait for a confirm while the broker blocks publishers, if this is longer than `confirmTimeout`.
  ///
  /// Waiting is better than reconnecting then, because the broker would get all messages again on the new connection.
  package var blockedTimeout: Duration = .zero
  /// How long to retry a broker that is unreachable or accepts no message, or nil for no limit.
  package var retryTimeout: Duration?
  /// Whether `retryTimeout` also applies to a missing permission, which only a person can grant.
  package var retriesDeniedPermissions: Bool = true
  /// A limit for `retryTimeout` and for the wait during an alarm, which applies until a queue has accepted a message.
  package var startTimeout: Duration?
  /// The minimum time for which nacked messages are retried, until the first message has been accepted.
  ///
  /// A quorum queue that another program has just created may have no leader yet.
  package var leaderElectionTimeout: Duration = .zero
  /// Whether the outbox republishes the tasks of a worker.
  ///
  /// Such an outbox sends nothing and suspends its timeouts while the broker blocks publishers. It also does not fail
  /// over to another broker because of a single queue.
  var isRepublishing: Bool = false

  package init(brokers: BrokerList, connectionOptions: Connection.Options) {
    self.brokers = brokers
    self.connectionOptions = connectionOptions
  }
}
