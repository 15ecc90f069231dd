/// The messages of an outbox that have no result yet, each of which is either unsent or in flight.
struct Backlog<Item: PendingPublish> {
  /// The states of destinations by their keys.
  ///
  /// This is a class that is created on demand, because most outboxes have only one destination, and the Swift runtime
  /// takes a tenth of the time of a single publish to instantiate the dictionary's type.
  private final class DestinationTable {
    var states: [DestinationState.Key: DestinationState] = [:]
  }

  /// The number of destinations above which those without a message or a back-off are forgotten.
  ///
  /// The table would otherwise grow without limit, because each RPC call has a reply queue of its own.
  private static var destinationPruneThreshold: Int { 4000 }

  /// The messages to send or to send again, in the order in which they were added.
  var unsent: [Item] = []
  /// The messages in flight.
  var window: ConfirmWindow<Item> = ConfirmWindow()
  private var lastSequenceNumber: Int = 0
  /// The destination of the message that was added last.
  private var lastDestination: DestinationState?
  /// The destinations of earlier messages, or nil while all messages have had the same destination.
  private var otherDestinations: DestinationTable?
  /// The sequence numbers of the messages that were in flight when the broker refused one of several, in the order of
  /// sending; empty once the refused message is found.
  private var inFlightAtRefusal: [Int] = []

  var count: Int { unsent.count + window.count }

  /// The number of messages that the broker may have, because they were sent at least once.
  var inDoubtCount: Int { window.count + unsent.count { $0.wasSent } }

  /// Whether another message is worth its memory, because it can be sent or can pass those of another destination.
  var hasRoom: Bool {
    let totalWeight = unsent.reduce(window.totalWeight) { $0 + $1.weight }
    let destinationShares = otherDestinations == nil ? 1 : 2
    return totalWeight < destinationShares * DestinationState.maxInFlightWeight
  }

  /// Adds a message behind all others.
  mutating func add(_ publish: Item) {
    lastSequenceNumber += 1
    publish.sequenceNumber = lastSequenceNumber
    publish.sentAt = .never
    publish.returnCount = 0
    if let destination = lastDestination, destination.matches(publish) {
      publish.destinationState = destination
    } else {
      publish.destinationState = switchDestination(for: publish)
    }
    assert(publish.destinationState.matches(publish), "a message must have the state of its own destination")
    unsent.append(publish)
  }

  /// Finds or creates the state of a message's destination, makes it `lastDestination`, and returns it.
  private mutating func switchDestination(for publish: Item) -> DestinationState {
    if let previous = lastDestination {
      let table = otherDestinations ?? DestinationTable()
      otherDestinations = table
      if table.states.count > Self.destinationPruneThreshold, unsent.isEmpty {
        table.states = table.states.filter { $0.value.inFlightWeight > 0 || $0.value.isBackingOff }
      }
      table.states[previous.key] = previous
    }
    let key = publish.destinationStateKey
    let destination = otherDestinations?.states[key] ?? DestinationState(key)
    lastDestination = destination
    return destination
  }

  /// Puts a message back among the unsent messages, in the order in which they were added.
  mutating func reinsert(_ publish: Item) {
    assert(
      publish.sequenceNumber > 0 && publish.sequenceNumber <= lastSequenceNumber,
      "only a message that was added can be put back")
    let predecessorIndex = unsent.lastIndex { $0.sequenceNumber < publish.sequenceNumber }
    unsent.insert(publish, at: predecessorIndex.map { $0 + 1 } ?? 0)
  }

  /// Makes all messages in flight unsent again, after their channel has ended.
  mutating func requeueUnconfirmed() {
    let unconfirmed = window.removeAll()
    unsent = (unconfirmed + unsent).sorted { $0.sequenceNumber < $1.sequenceNumber }
    assert(
      zip(unsent, unsent.dropFirst()).allSatisfy { $0.sequenceNumber < $1.sequenceNumber },
      "a message must be either unsent or in flight, and only once")
  }

  /// Removes and returns the matching unsent messages.
  mutating func removeUnsent(where shouldRemove: (Item) -> Bool) -> [Item] {
    let removed = unsent.filter(shouldRemove)
    unsent.removeAll(where: shouldRemove)
    return removed
  }

  // MARK: Refused messages

  /// Makes all messages in flight unsent again, after the broker has closed the channel because of an unknown one.
  mutating func requeueAfterRefusalOfUnknownMessage() {
    inFlightAtRefusal = window.publishes.elements.map(\.sequenceNumber)
    requeueUnconfirmed()
  }

  /// Makes all messages in flight unsent again, after the broker has closed the channel because of this message.
  ///
  /// The broker reads a channel in order. So it has routed the messages that were sent before the refused message, and
  /// has discarded the later ones.
  ///
  /// - Returns: How many messages are sent twice, because the broker had routed but not confirmed them.
  mutating func requeueAfterRefusal(of refused: Item) -> Int {
    assert(window.publishes.elements.contains { $0 === refused }, "the refused message must be in flight")
    // Any other message in flight was overtaken by a confirm, and so was sent before the refused message.
    var duplicateCount = window.count - 1
    if let earlierCount = inFlightAtRefusal.firstIndex(of: refused.sequenceNumber) {
      duplicateCount += earlierCount
      inFlightAtRefusal = []
    }
    requeueUnconfirmed()
    return duplicateCount
  }

  // MARK: Unresponsive destinations

  /// The destination to blame for a confirm timeout, or nil if the whole broker seems unresponsive.
  ///
  /// The destination of the oldest awaited message is to blame if the broker has confirmed a later message, or if that
  /// destination was blamed before.
  var unresponsiveDestination: DestinationState? {
    guard let oldest = window.oldestAwaited else { return nil }
    let destination = oldest.destinationState
    // An isolated message cannot be overtaken, and must not hold up the messages for other destinations for ever.
    let blocksOthers = window.hasIsolatedInFlight && unsent.contains { $0.destinationState !== destination }
    let isToBlame = window.isOvertaken(oldest) || destination.backoff.isUnresponsive || blocksOthers
    return isToBlame ? destination : nil
  }

  /// Records that a destination is unresponsive, and removes and returns its messages, first those in flight.
  mutating func abandon(_ destination: DestinationState) -> [Item] {
    destination.recordConfirmTimeout()
    return window.removeAll(for: destination) + removeUnsent { $0.destinationState === destination }
  }
}
