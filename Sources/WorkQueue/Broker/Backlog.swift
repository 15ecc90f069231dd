internal import AMQP
internal import SystemSupport

/// The messages of an outbox that have no reply: each waits, or is in flight.
struct Backlog<Item: PendingPublish> {
  /// From this number on, lanes that nothing needs are forgotten: each call has a reply queue of its own.
  private static var destinationPruneThreshold: Int { 4000 }

  /// In the order of adding, also those that were sent before.
  var unsent: [Item] = []
  var window = ConfirmWindow<Item>()
  private var lastSequenceNumber = 0

  /// That of the last message added, and the others.
  private var lastDestination: DestinationState?
  private var otherDestinations: DestinationTable?
  /// An object, because most outboxes need none, and the runtime takes a tenth of a publish's time to make its type.
  private final class DestinationTable { var states: [DestinationState.Key: DestinationState] = [:] }

  var count: Int { unsent.count + window.count }
  /// Number of messages that were sent: the broker may have them.
  var inDoubtCount: Int { window.count + unsent.count { $0.sentAt != .never } }
  /// Whether more messages do not only use memory: they can be sent, or pass those that wait for another queue.
  var hasRoom: Bool {
    unsent.reduce(window.totalWeight) { $0 + $1.weight }
      < (otherDestinations == nil
        ? DestinationState.maxInFlightWeight : 2 * DestinationState.maxInFlightWeight)
  }

  /// Adds a message behind all others.
  mutating func add(_ parcel: Item) {
    lastSequenceNumber += 1
    (parcel.sequenceNumber, parcel.sentAt, parcel.returnCount) = (lastSequenceNumber, .never, 0)
    if let lane = lastDestination, lane.matches(parcel) {
      parcel.destinationState = lane
    } else {
      parcel.destinationState = switchLane(for: parcel)
    }
    assert(parcel.destinationState.matches(parcel), "a message must be in the lane of its own destination")
    unsent.append(parcel)
  }

  /// Makes the lane of a message the current lane, creating it if necessary, and returns it.
  private mutating func switchLane(for parcel: Item) -> DestinationState {
    if let lane = lastDestination {
      let others = otherDestinations ?? DestinationTable()
      self.otherDestinations = others
      if others.states.count > Self.destinationPruneThreshold, unsent.isEmpty {
        others.states = others.states.filter { $0.value.inFlightWeight > 0 || $0.value.isBackingOff }
      }
      others.states[lane.key] = lane
    }
    let lane =
      otherDestinations?.states[parcel.destinationStateKey] ?? DestinationState(parcel.destinationStateKey)
    self.lastDestination = lane
    return lane
  }

  /// Lets a message wait at its place.
  mutating func reinsert(_ parcel: Item) {
    assert(
      parcel.sequenceNumber > 0 && parcel.sequenceNumber <= lastSequenceNumber,
      "only a message that was added can be put back")
    let index = unsent.lastIndex { $0.sequenceNumber < parcel.sequenceNumber }
    unsent.insert(parcel, at: index.map { $0 + 1 } ?? 0)
  }

  /// The channel has ended: what is in flight waits again.
  mutating func requeueUnconfirmed() {
    unsent = (window.removeAll() + unsent).sorted { $0.sequenceNumber < $1.sequenceNumber }
    assert(
      zip(unsent, unsent.dropFirst()).allSatisfy { $0.sequenceNumber < $1.sequenceNumber },
      "a message must be either unsent or in flight, and only once")
  }

  /// Removes messages that wait.
  mutating func removeUnsent(where isUnwanted: (Item) -> Bool) -> [Item] {
    let removed = unsent.filter(isUnwanted)
    unsent.removeAll(where: isUnwanted)
    return removed
  }

  /// Gives up the queue that owes the oldest reply, if only that does not reply: others do, or did when it was silent before.
  ///
  /// - Returns: all its messages; nil when nothing replies.
  mutating func abandonUnresponsiveDestination() -> [Item]? {
    guard let late = window.oldestAwaited else { return nil }
    let lane = late.destinationState
    // What is sent alone cannot be overtaken, and must not hold up the others for ever.
    let isAlone = window.hasIsolatedInFlight && unsent.contains { $0.destinationState !== lane }
    guard window.isOvertaken(late) || lane.backoff.isUnresponsive || isAlone else { return nil }
    lane.backoff.isUnresponsive = true
    return window.removeAll(for: lane) + removeUnsent { $0.destinationState === lane }
  }
}
