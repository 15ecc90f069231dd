internal import AMQP
internal import SystemSupport

/// The same for messages that are equal in what a broker does not change: it may add headers.
private func kind(_ message: Message, _ exchange: String, _ routingKey: String) -> Int {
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
struct ConfirmWindow<Item: Parcel> {
  private(set) var parcels = TagWindow<Item>()
  /// The exchanges and user ids with which the broker has confirmed a parcel.
  private var known: Set<String> = []
  /// The reasons of the returns whose confirms have not arrived.
  private var returns: [Int: [String]] = [:]
  /// When the last parcel was sent that was confirmed before an older one.
  private var overtaker = Instant.past
  private(set) var weight = 0
  /// Whether the last one was sent alone.
  private var isLastSingle = false

  var count: Int { parcels.count }
  /// Whether nothing is in flight that others have to wait for; they would wait too long for a silent queue.
  var isClear: Bool { parcels.elements.allSatisfy { $0.lane.trial.isSilent } }
  /// Whether one that must be alone is in flight.
  var isAlone: Bool { isLastSingle && !isClear }

  private var oldest: Item? { parcels.first?.element }
  /// The oldest one whose reply somebody still awaits.
  var awaited: Item? {
    guard let oldest, !oldest.isWanted else { return oldest }
    return parcels.elements.first(where: \.isWanted)
  }
  /// Those that the broker may have refused when it closes the channel: it has read what was sent before one that it has
  /// confirmed.
  var suspects: [Item] { parcels.elements.filter { !isOvertaken($0) } }
  func isOvertaken(_ parcel: Item) -> Bool { parcel.sent < overtaker }

  func takes(_ parcel: Item, besideAnswers: Bool) -> Bool {
    !isSingle(parcel) || isClear && !besideAnswers
  }

  /// Whether the broker may close the channel because of this parcel; it then confirms nothing that was in flight.
  private func isSingle(_ parcel: Item) -> Bool {
    parcel.isSingle || parcel.risk.map { !known.contains($0) } == true
  }

  mutating func sent(_ parcel: Item, tag: UInt64) {
    (parcel.sent, isLastSingle) = (.now, isSingle(parcel))
    parcels.append(parcel, tag: tag)
    weight += parcel.weight
    parcel.lane.inFlight += parcel.weight
    assertInvariants(for: parcel.lane)
  }

  private func assertInvariants(for lane: Lane) {
    assert(weight >= 0, "the window cannot release more weight than it has in flight")
    assert((weight == 0) == parcels.isEmpty, "the window must have weight exactly while it has messages")
    assert(lane.inFlight <= weight, "the weight of a lane must be a part of the window's weight")
  }

  private mutating func release(_ parcel: Item) {
    weight -= parcel.weight
    parcel.lane.inFlight -= parcel.weight
  }

  /// Takes out the parcels of a lane: their replies are too late.
  mutating func remove(_ lane: Lane) -> [Item] {
    let late = parcels.slots.filter { $0.element?.lane === lane }.compactMap { parcels.remove($0.tag) }
    for parcel in late { release(parcel) }
    assert(lane.inFlight == 0, "a lane without messages in the window must have no weight in flight")
    assertInvariants(for: lane)
    return late
  }

  mutating func returned(_ back: Delivery, reason: String) {
    returns[kind(back.message, back.exchange, back.routingKey), default: []].append(reason)
  }

  /// The broker has read nothing until now: the time for the replies begins.
  ///
  /// Otherwise the first reply after a long alarm would make the others late, and everything would be published twice.
  func wasHeldUp() { for parcel in parcels.elements { parcel.sent = .now } }

  /// - Returns: the next parcel that a confirm settles, in the order of publishing.
  mutating func confirmed(
    tag: UInt64, multiple: Bool, accepted: Bool
  ) -> (parcel: Item, error: AMQPError?)? {
    guard let parcel = multiple ? parcels.popFirst(upTo: tag) : parcels.remove(tag) else {
      // What was returned of one that was given up says nothing of the next one that is equal.
      if !returns.isEmpty, parcels.isEmpty { returns = [:] }
      return nil
    }
    release(parcel)
    assertInvariants(for: parcel.lane)
    if let oldest, oldest.sent < parcel.sent { overtaker = max(overtaker, parcel.sent) }
    guard accepted else {
      return (
        parcel,
        AMQPError(.unavailable, AMQPError.publishOperation, "the queue is full or temporarily unavailable")
      )
    }
    if let risk = parcel.risk { known.insert(risk) }
    guard let reason = takeReturn(matching: parcel) else { return (parcel, nil) }
    return (parcel, AMQPError(.unroutable, AMQPError.publishOperation, "unroutable: \(reason)"))
  }

  /// Removes a `basic.return` of a message that equals this one, and returns its reason.
  private mutating func takeReturn(matching parcel: Item) -> String? {
    guard !returns.isEmpty else { return nil }
    let envelope = parcel.envelope
    let kind = kind(envelope.message, envelope.exchange, parcel.routingKey)
    guard let reason = returns[kind]?.popLast() else { return nil }
    if returns[kind]?.isEmpty == true { returns[kind] = nil }
    return reason
  }

  /// Takes all unconfirmed parcels out of the window, in order: their result on this channel is unknown.
  mutating func removeAll() -> [Item] {
    assert(
      weight == parcels.elements.reduce(0) { $0 + $1.weight },
      "the window's weight must be the sum of the weights of its messages")
    defer { self = ConfirmWindow() }
    for parcel in parcels.elements { parcel.lane.inFlight = 0 }
    return parcels.removeAll()
  }
}
