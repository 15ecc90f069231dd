internal import AMQP
internal import SystemSupport

/// Returns a hash by which a `basic.return` is matched with its message.
///
/// The hash leaves out the headers, because the broker may add some.
private func returnMatchKey(for message: Message, exchange: String, routingKey: String) -> Int {
  var hasher = Hasher()
  hasher.combine(exchange)
  hasher.combine(routingKey)
  hasher.combine(message.properties.messageID)
  message.hashBody(into: &hasher)
  return hasher.finalize()
}

/// The messages in flight on one channel, which are matched with the broker's confirms and returns.
///
/// A `basic.return` carries no tag, and arrives before the confirm of its message. Equal messages are interchangeable,
/// so a return is matched with the first equal message that is acked. A broker never nacks a message that it has
/// returned.
struct ConfirmWindow<Item: PendingPublish> {
  /// The messages in flight by their publish tags.
  private(set) var publishes: TagWindow<Item> = TagWindow()
  /// The values of `PendingPublish.authorizationKey` with which the broker has confirmed a message.
  private var confirmedAuthorizationKeys: Set<String> = []
  /// The reasons of the returns whose confirms have not arrived, by `returnMatchKey(for:exchange:routingKey:)`.
  private var returnReasons: [Int: [String]] = [:]
  /// The send time of the newest message that was confirmed before an older message.
  private var latestOutOfOrderConfirm: Instant = .past
  /// The sum of `PendingPublish.weight` over all messages in flight.
  private(set) var totalWeight: Int = 0
  private var wasLastSendIsolated: Bool = false

  // MARK: Queries

  var count: Int { publishes.count }

  /// Whether only messages for unresponsive destinations are in flight, if any.
  ///
  /// Other messages do not wait for these, because their confirms may take very long.
  var isEmptyExceptUnresponsive: Bool {
    publishes.elements.allSatisfy { $0.destinationState.backoff.isUnresponsive }
  }

  /// Whether an isolated message is in flight, so that no other message may be sent.
  var hasIsolatedInFlight: Bool { wasLastSendIsolated && !isEmptyExceptUnresponsive }

  private var oldest: Item? { publishes.first?.element }

  /// The oldest message whose result is still awaited.
  var oldestAwaited: Item? {
    guard let oldest else { return nil }
    return oldest.isAwaited ? oldest : publishes.elements.first(where: \.isAwaited)
  }

  /// The unconfirmed messages that could have caused a `channel.close`.
  ///
  /// The broker reads a channel in order. If it has confirmed a later message, the earlier messages did not close the
  /// channel, so they are excluded.
  var channelCloseCandidates: [Item] { publishes.elements.filter { !isOvertaken($0) } }

  /// Returns whether the broker has confirmed a message that was sent after this message.
  func isOvertaken(_ publish: Item) -> Bool { publish.sentAt < latestOutOfOrderConfirm }

  /// Returns whether a message may be sent without endangering other messages, or RPC replies on this channel.
  func canSend(_ publish: Item, whileAwaitingReplies awaitsReplies: Bool) -> Bool {
    guard requiresIsolation(publish) else { return true }
    return isEmptyExceptUnresponsive && !awaitsReplies
  }

  /// Returns whether the broker may close the channel because of a message, and then confirm nothing that is in flight.
  private func requiresIsolation(_ publish: Item) -> Bool {
    if publish.requiresIsolation { return true }
    guard let key = publish.authorizationKey else { return false }
    return !confirmedAuthorizationKeys.contains(key)
  }

  // MARK: Sending

  /// Adds a message that has just been published with this tag.
  mutating func recordSend(of publish: Item, tag: UInt64) {
    publish.sentAt = .now
    wasLastSendIsolated = requiresIsolation(publish)
    publishes.append(publish, tag: tag)
    totalWeight += publish.weight
    publish.destinationState.inFlightWeight += publish.weight
    assertInvariants(for: publish.destinationState)
  }

  /// Restarts the confirm timeout of every message, when the broker resumes reading after `connection.blocked`.
  ///
  /// Otherwise the first confirm after a long alarm would make the other messages overdue, and they would all be
  /// published twice.
  mutating func resetSendTimes() {
    for publish in publishes.elements { publish.sentAt = .now }
  }

  // MARK: Confirms and returns

  /// Remembers a `basic.return` until the confirm of its message arrives.
  mutating func recordReturn(_ returned: Delivery, reason: String) {
    let key = returnMatchKey(
      for: returned.message, exchange: returned.exchange, routingKey: returned.routingKey)
    returnReasons[key, default: []].append(reason)
  }

  /// Removes the next message that a confirm covers, in the order of publishing.
  ///
  /// - Returns: The message, with an error if it was nacked or returned; nil if the confirm covers no more messages.
  mutating func takeConfirmed(
    tag: UInt64, multiple: Bool, accepted: Bool
  ) -> (publish: Item, error: AMQPError?)? {
    let confirmed = multiple ? publishes.popFirst(upTo: tag) : publishes.remove(tag)
    guard let publish = confirmed else {
      // The return of an abandoned message must not be matched with a later, equal message.
      if !returnReasons.isEmpty, publishes.isEmpty { returnReasons = [:] }
      return nil
    }
    subtractWeight(of: publish)
    assertInvariants(for: publish.destinationState)
    if let oldest, oldest.sentAt < publish.sentAt {
      latestOutOfOrderConfirm = max(latestOutOfOrderConfirm, publish.sentAt)
    }
    guard accepted else {
      let detail = "the queue is full or temporarily unavailable"
      return (publish, AMQPError(.unavailable, operation: AMQPError.publishOperation, detail: detail))
    }
    if let key = publish.authorizationKey { confirmedAuthorizationKeys.insert(key) }
    guard let reason = takeReturn(matching: publish) else { return (publish, nil) }
    let detail = "unroutable: \(reason)"
    let cause: AMQPError.Reason? = publish.envelope.exchange.isEmpty ? nil : .missingBinding
    return (
      publish, AMQPError(.unroutable, operation: AMQPError.publishOperation, detail: detail, reason: cause)
    )
  }

  /// Removes a `basic.return` of a message that equals `publish`, and returns its reason.
  private mutating func takeReturn(matching publish: Item) -> String? {
    guard !returnReasons.isEmpty else { return nil }
    let envelope = publish.envelope
    let key = returnMatchKey(
      for: envelope.message, exchange: envelope.exchange, routingKey: publish.routingKey)
    guard let reason = returnReasons[key]?.popLast() else { return nil }
    if returnReasons[key]?.isEmpty == true { returnReasons[key] = nil }
    return reason
  }

  // MARK: Removing unconfirmed messages

  /// Removes and returns the messages for a destination whose confirms are overdue.
  mutating func removeAll(for destination: DestinationState) -> [Item] {
    let entries = publishes.entries.filter { $0.element?.destinationState === destination }
    let removed: [Item] = entries.compactMap { publishes.remove($0.tag) }
    for publish in removed { subtractWeight(of: publish) }
    assert(destination.inFlightWeight == 0, "a destination without messages in flight must have no weight")
    assertInvariants(for: destination)
    return removed
  }

  /// Removes and returns all messages in order, and resets the window for a new channel.
  mutating func removeAll() -> [Item] {
    assert(
      totalWeight == publishes.elements.reduce(0) { $0 + $1.weight },
      "the window's weight must be the sum of the weights of its messages")
    for publish in publishes.elements { publish.destinationState.inFlightWeight = 0 }
    let removed = publishes.removeAll()
    self = ConfirmWindow()
    return removed
  }

  private mutating func subtractWeight(of publish: Item) {
    totalWeight -= publish.weight
    publish.destinationState.inFlightWeight -= publish.weight
  }

  private func assertInvariants(for destination: DestinationState) {
    assert(totalWeight >= 0, "the window cannot release more weight than it has in flight")
    assert(
      (totalWeight == 0) == publishes.isEmpty, "the window must have weight exactly while it has messages")
    assert(destination.inFlightWeight <= totalWeight, "a destination's weight must be a part of the window's")
  }
}
