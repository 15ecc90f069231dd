/// A version of RabbitMQ, as far as it decides what the broker supports.
package struct BrokerVersion: Comparable, Sendable {
  package let major: Int
  package let minor: Int
  private let patch: Int

  package init(major: Int, minor: Int, patch: Int = 0) {
    self.major = major
    self.minor = minor
    self.patch = patch
  }

  /// Parses the product and version that a broker reports, such as "RabbitMQ 3.10.8".
  ///
  /// Commercial builds report "v4.3.12.dev", or have the version behind a name, as in "tanzu+rabbitmq.v3.13.12.dev"; see
  /// `rabbit_semver:normalize/1`. The initializer fails for another product or another format.
  package init?(serverVersion: String) {
    let words = serverVersion.split(separator: " ")
    guard words.count == 2, words[0] == "RabbitMQ" else { return nil }
    let parts: [Substring] = words[1].split { $0 == "." || $0 == "-" || $0 == "+" }
    let hasName: Bool = words[1].first?.isNumber != true
    let versionParts: ArraySlice<Substring> = parts.drop { hasName && !Self.isPrefixedNumber($0) }
    let numbers: [Int?] = versionParts.map { Int($0.drop { $0 == "v" }) }
    guard numbers.count >= 2, let major = numbers[0], let minor = numbers[1] else { return nil }
    let patch: Int? = numbers.count > 2 ? numbers[2] : nil
    self.init(major: major, minor: minor, patch: patch ?? 0)
  }

  private static func isPrefixedNumber(_ part: Substring) -> Bool {
    part.first == "v" && Int(part.dropFirst()) != nil
  }

  // MARK: Differences between versions

  /// Whether a classic queue confirms tasks that are not on disk yet, which 3.13 does only for large tasks.
  ///
  /// See `rabbit_classic_queue_store_v2:sync/1`, and `PowerCutTests`.
  package var classicQueuesSkipFsync: Bool { self >= BrokerVersion(major: 3, minor: 13) }

  /// Whether a quorum queue delivers the tasks with a priority of 5 or more ahead of the others.
  package var quorumQueuesHavePriorities: Bool { self >= BrokerVersion(major: 4, minor: 0) }

  /// Whether a quorum queue delivers strictly by priority, and gives a task without a priority the priority 4.
  package var quorumQueuesHaveStrictPriorities: Bool { self >= BrokerVersion(major: 4, minor: 3) }

  /// Whether a queue can have a consumer timeout of its own.
  package var supportsPerQueueConsumerTimeout: Bool { self >= BrokerVersion(major: 3, minor: 12) }

  /// Whether `queue.declare` fails if an existing queue has another consumer timeout; see `DeclareTests`.
  package var comparesQueueConsumerTimeout: Bool { self >= BrokerVersion(major: 4, minor: 3) }

  /// Whether a consumer can request its own timeout.
  ///
  /// In these versions, classic queues have no consumer timeout. In earlier versions, the channel enforces the timeout,
  /// so an ack in an open transaction suspends it (`LongTaskTests`).
  package var supportsPerConsumerTimeout: Bool { self >= BrokerVersion(major: 4, minor: 3) }

  /// Whether a quorum queue drops or dead-letters a task after 20 requeues, unless it was declared with another limit.
  ///
  /// See `DEFAULT_DELIVERY_LIMIT` in RabbitMQ's module `rabbit_quorum_queue`, and `DeliveryLimitTests`.
  package var hasDefaultDeliveryLimit: Bool { self >= BrokerVersion(major: 4, minor: 0) }

  /// Whether a quorum queue also counts requeues without `basic.reject`, such as those of a shutdown or of `peek`.
  package var countsEveryRequeue: Bool { self < BrokerVersion(major: 4, minor: 3) }

  /// Whether nacks alone can make a quorum queue with default settings drop a task, which holds from RabbitMQ 4.0 to 4.2.
  package var limitsNacksByDefault: Bool { hasDefaultDeliveryLimit && countsEveryRequeue }

  /// Whether a quorum queue keeps nacking all messages of a channel whose first message found it without a leader.
  ///
  /// RabbitMQ does that up to 3.12.4 (`rabbit_fifo_client:enqueue`). The later patch releases of 3.12 are included, where
  /// the remedy only costs a short wait. See `ClusterTests`: `publish --retry-for succeeds when the quorum queue has a
  /// leader again`.
  package var keepsNackingAfterLeaderLoss: Bool { self < BrokerVersion(major: 3, minor: 13) }

  /// Whether a quorum queue without a delivery limit puts a nacked task at its tail; see `ClaimTests`.
  ///
  /// The tasks of a closed channel return to the head.
  package var requeuesAtTail: Bool { !hasDefaultDeliveryLimit }

  /// Whether a new quorum queue accepts messages before it knows its `x-message-ttl`; see `NewDelayQueues`.
  package var appliesQueueTTLLate: Bool { self < BrokerVersion(major: 4, minor: 1) }

  /// Whether a quorum queue can delay the redelivery of a requeued task.
  package var supportsDelayedRetry: Bool { self >= BrokerVersion(major: 4, minor: 3) }

  /// Whether a quorum queue hides a new message until the time in its `x-opt-delivery-time`; see `DeliveryTimeTests`.
  package var obeysDeliveryTime: Bool { self >= BrokerVersion(major: 4, minor: 4) }

  /// Whether a reply text has the virtual host's name as characters, and not as bytes (`rabbit_misc:rs`).
  var decodesVirtualHostInReplies: Bool { self >= BrokerVersion(major: 3, minor: 11, patch: 5) }

  /// Whether a reply text has a queue's name as characters, and not as bytes (`rabbit_misc:rs`).
  var decodesQueueInReplies: Bool { self >= BrokerVersion(major: 3, minor: 12) }

  /// Whether the characters of a reply text are sent as UTF-8, and not as Latin-1; see `UnencodableReply`.
  var encodesRepliesAsUTF8: Bool { self >= BrokerVersion(major: 4, minor: 0, patch: 5) }

  package static func < (left: Self, right: Self) -> Bool {
    (left.major, left.minor, left.patch) < (right.major, right.minor, right.patch)
  }
}
