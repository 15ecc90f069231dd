package import AMQP

/// The brokers that messages are sent to, and the guarantees.
package struct OutboxOptions {
  /// What to do about a message that is returned because its queue is missing.
  package enum MissingQueuePolicy: Equatable, Sendable {
    case create
    /// Send it again if the queue exists, that is, was created meanwhile.
    case resendIfExists
    case fail
  }

  package var brokers: BrokerList
  package var connectionOptions: Connection.Options
  /// The operation, for errors.
  var operation = AMQPError.publishOperation
  package var missingQueuePolicy = MissingQueuePolicy.fail
  /// The type of work queues that are created; nil means the virtual host's default.
  package var newQueueType: DelayQueue.QueueType?
  /// Whether to use publisher confirms; without them a message counts as confirmed when the broker has read it.
  package var usesConfirms = true
  /// Whether messages can name different exchanges, so that a missing exchange is an error of one message.
  package var allowsMultipleExchanges = false
  /// Whether to refuse a message whose headers leave no space for those that the broker adds.
  package var leavesHeadroom = false
  /// Whether messages are calls: their answers come over the same connection, by direct reply-to.
  package var receivesReplies = false
  /// Time limit for a confirm, from when the message was sent completely.
  package var confirmTimeout = Duration.seconds(30)
  /// The same while the broker blocks publishers, if longer: over another connection, it would get everything once more.
  package var blockedTimeout = Duration.zero
  /// How long to try a broker again that is unreachable or accepts nothing; nil means no limit.
  package var retryTimeout: Duration?
  /// How long queues may decline before one has accepted a message: one that another program has just created may be
  /// without a leader.
  package var leaderElectionTimeout = Duration.zero
  /// Whether the messages are a worker's copies: none is sent, and no time limit counts, while the broker blocks
  /// publishers, and no other broker is tried because of a queue.
  var isRepublishing = false

  package init(brokers: BrokerList, connectionOptions connection: Connection.Options) {
    (self.brokers, self.connectionOptions) = (brokers, connection)
  }
}

/// Events while messages are sent.
package enum OutboxEvent: Equatable, Sendable {
  case connected(serverVersion: String, address: Address)
  /// A message was returned because there is no such queue.
  case declaring(queue: String)
  case queueSetup(QueueSetupEvent)
  /// The broker blocks publishers; the publisher waits for `timeout` at most.
  case blocked(reason: String, timeout: Duration)
  case unblocked
  /// The broker has declined a task for the first time; tasks are tried again for `timeout` after the last confirm.
  case nacked(reason: String, timeout: Duration)
  /// The connection failed; the next attempt is made after `retry`, or at once with another broker when that is zero.
  case disconnected(AMQPError, unconfirmedCount: Int, retryDelay: Duration)
}
