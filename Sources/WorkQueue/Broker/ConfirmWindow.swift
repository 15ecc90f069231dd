internal import AMQP
internal import SystemSupport

/// The same for messages that are equal in what a broker does not change: it may add headers.
private func returnMatchKey(for message: Message, exchange: String, routingKey: String) -> Int {
  var hasher = Hasher()
  hasher.combine(exchange)
  hasher.combine(routingKey)
  hasher.combine(message.properties.messageID)
  message.hashBody(into: &hasher)
  return hasher.finalize()
}

/// The parcels that are in flight, and what the broker's confirms and returns mean for them.
///
/// A return carries no tag, and arrives before its message's confirm. Equal messages are interchangeable: a return is
/// matched with the first of them that is acked, because a broker never nacks what it has returned.
struct ConfirmWindow<Item: PendingPublish> {
  private(set) var publishes = TagWindow<Item>()
  /// The exchanges and user ids with which the broker has confirmed a parcel.
  private var confirmedAuthorizationKeys: Set<String> = []
  /// The reasons of the returns whose confirms have not arrived.
  private var returnReasons: [Int: [String]] = [:]
  /// When the last parcel was sent that was confirmed before an older one.
  private var latestOutOfOrderConfirm = Instant.past
  private(set) var totalWeight = 0
  /// Whether the last one was sent alone.
  private var wasLastSendIsolated = false

  var count: Int { publishes.count }
  /// Whether nothing is in flight that others have to wait for; they would wait too long for a silent queue.
  var isEmptyExceptUnresponsive: Bool {
    publishes.elements.allSatisfy { $0.destinationState.backoff.isUnresponsive }
  }
  /// Whether one that must be alone is in flight.
  var hasIsolatedInFlight: Bool { wasLastSendIsolated && !isEmptyExceptUnresponsive }

  private var oldest: Item? { publishes.first?.element }
  /// The oldest one whose reply somebody still awaits.
  var oldestAwaited: Item? {
    guard let oldest, !oldest.isAwaited else { return oldest }
    return publishes.elements.first(where: \.isAwaited)
  }
  /// Those that the broker may have refused when it closes the channel: it has read what was sent before one that it has
  /// confirmed.
  var channelCloseCandidates: [Item] { publishes.elements.filter { !isOvertaken($0) } }
  func isOvertaken(_ parcel: Item) -> Bool { parcel.sentAt < latestOutOfOrderConfirm }

  func canSend(_ parcel: Item, whileAwaitingReplies besideAnswers: Bool) -> Bool {
    !requiresIsolation(parcel) || isEmptyExceptUnresponsive && !besideAnswers
  }

  /// Whether the broker may close the channel because of this parcel; it then confirms nothing that was in flight.
  private func requiresIsolation(_ parcel: Item) -> Bool {
    parcel.requiresIsolation
      || parcel.authorizationKey.map { !confirmedAuthorizationKeys.contains($0) } == true
  }

  mutating func recordSend(of parcel: Item, tag: UInt64) {
    (parcel.sentAt, wasLastSendIsolated) = (.now, requiresIsolation(parcel))
    publishes.append(parcel, tag: tag)
    totalWeight += parcel.weight
    parcel.destinationState.inFlightWeight += parcel.weight
    assertInvariants(for: parcel.destinationState)
  }

  private func assertInvariants(for lane: DestinationState) {
    assert(totalWeight >= 0, "the window cannot release more weight than it has in flight")
    assert(
      (totalWeight == 0) == publishes.isEmpty, "the window must have weight exactly while it has messages")
    assert(lane.inFlightWeight <= totalWeight, "the weight of a lane must be a part of the window's weight")
  }

  private mutating func subtractWeight(of parcel: Item) {
    totalWeight -= parcel.weight
    parcel.destinationState.inFlightWeight -= parcel.weight
  }

  /// Takes out the parcels of a lane: their replies are too late.
  mutating func removeAll(for lane: DestinationState) -> [Item] {
    let late = publishes.slots.filter { $0.element?.destinationState === lane }.compactMap {
      publishes.remove($0.tag)
    }
    for parcel in late { subtractWeight(of: parcel) }
    assert(lane.inFlightWeight == 0, "a lane without messages in the window must have no weight in flight")
    assertInvariants(for: lane)
    return late
  }

  mutating func recordReturn(_ back: Delivery, reason: String) {
    returnReasons[
      returnMatchKey(for: back.message, exchange: back.exchange, routingKey: back.routingKey), default: []
    ].append(reason)
  }

  /// The broker has read nothing until now: the time for the replies begins.
  ///
  /// Otherwise the first reply after a long alarm would make the others late, and everything would be published twice.
  func resetSendTimes() { for parcel in publishes.elements { parcel.sentAt = .now } }

  /// - Returns: the next parcel that a confirm settles, in the order of publishing.
  mutating func takeConfirmed(
    tag: UInt64, multiple: Bool, accepted: Bool
  ) -> (parcel: Item, error: AMQPError?)? {
    guard let parcel = multiple ? publishes.popFirst(upTo: tag) : publishes.remove(tag) else {
      // What was returned of one that was given up says nothing of the next one that is equal.
      if !returnReasons.isEmpty, publishes.isEmpty { returnReasons = [:] }
      return nil
    }
    subtractWeight(of: parcel)
    assertInvariants(for: parcel.destinationState)
    if let oldest, oldest.sentAt < parcel.sentAt {
      latestOutOfOrderConfirm = max(latestOutOfOrderConfirm, parcel.sentAt)
    }
    guard accepted else {
      return (
        parcel,
        AMQPError(
          .unavailable, operation: AMQPError.publishOperation,
          detail: "the queue is full or temporarily unavailable")
      )
    }
    if let risk = parcel.authorizationKey { confirmedAuthorizationKeys.insert(risk) }
    guard let reason = takeReturn(matching: parcel) else { return (parcel, nil) }
    return (
      parcel, AMQPError(.unroutable, operation: AMQPError.publishOperation, detail: "unroutable: \(reason)")
    )
  }

  /// Removes a `basic.return` of a message that equals this one, and returns its reason.
  private mutating func takeReturn(matching parcel: Item) -> String? {
    guard !returnReasons.isEmpty else { return nil }
    let envelope = parcel.envelope
    let kind = returnMatchKey(
      for: envelope.message, exchange: envelope.exchange, routingKey: parcel.routingKey)
    guard let reason = returnReasons[kind]?.popLast() else { return nil }
    if returnReasons[kind]?.isEmpty == true { returnReasons[kind] = nil }
    return reason
  }

  /// Takes all unconfirmed parcels out of the window, in order: their result on this channel is unknown.
  mutating func removeAll() -> [Item] {
    assert(
      totalWeight == publishes.elements.reduce(0) { $0 + $1.weight },
      "the window's weight must be the sum of the weights of its messages")
    defer { self = ConfirmWindow() }
    for parcel in publishes.elements { parcel.destinationState.inFlightWeight = 0 }
    return publishes.removeAll()
  }
}
