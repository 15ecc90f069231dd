internal import AMQP
internal import SystemSupport

/// The messages of an outbox that have no reply: each waits, or is in flight.
struct Backlog<Item: Parcel> {
  /// From this number on, lanes that nothing needs are forgotten: each call has a reply queue of its own.
  private static var manyLanes: Int { 4000 }

  /// In the order of adding, also those that were sent before.
  var waiting: [Item] = []
  var window = ConfirmWindow<Item>()
  private var added = 0

  /// That of the last message added, and the others.
  private var lane: Lane?
  private var others: Lanes?
  /// An object, because most outboxes need none, and the runtime takes a tenth of a publish's time to make its type.
  private final class Lanes { var all: [Lane.Target: Lane] = [:] }

  var count: Int { waiting.count + window.count }
  /// Number of messages that were sent: the broker may have them.
  var uncertain: Int { window.count + waiting.count { $0.sent != .never } }
  /// Whether more messages do not only use memory: they can be sent, or pass those that wait for another queue.
  var hasRoom: Bool {
    waiting.reduce(window.weight) { $0 + $1.weight } < (others == nil ? Lane.room : 2 * Lane.room)
  }

  /// Adds a message behind all others.
  mutating func add(_ parcel: Item) {
    added += 1
    (parcel.place, parcel.sent, parcel.returns) = (added, .never, 0)
    if let lane, lane.leads(to: parcel) {
      parcel.lane = lane
    } else {
      parcel.lane = switchLane(for: parcel)
    }
    assert(parcel.lane.leads(to: parcel), "a message must be in the lane of its own destination")
    waiting.append(parcel)
  }

  /// Makes the lane of a message the current lane, creating it if necessary, and returns it.
  private mutating func switchLane(for parcel: Item) -> Lane {
    if let lane {
      let others = others ?? Lanes()
      self.others = others
      if others.all.count > Self.manyLanes, waiting.isEmpty {
        others.all = others.all.filter { $0.value.inFlight > 0 || $0.value.isOnTrial }
      }
      others.all[lane.target] = lane
    }
    let lane = others?.all[parcel.target] ?? Lane(parcel.target)
    self.lane = lane
    return lane
  }

  /// Lets a message wait at its place.
  mutating func putBack(_ parcel: Item) {
    assert(parcel.place > 0 && parcel.place <= added, "only a message that was added can be put back")
    let index = waiting.lastIndex { $0.place < parcel.place }
    waiting.insert(parcel, at: index.map { $0 + 1 } ?? 0)
  }

  /// The channel has ended: what is in flight waits again.
  mutating func takeBack() {
    waiting = (window.removeAll() + waiting).sorted { $0.place < $1.place }
    assert(
      zip(waiting, waiting.dropFirst()).allSatisfy { $0.place < $1.place },
      "a message must be either unsent or in flight, and only once")
  }

  /// Removes messages that wait.
  mutating func remove(where isUnwanted: (Item) -> Bool) -> [Item] {
    let removed = waiting.filter(isUnwanted)
    waiting.removeAll(where: isUnwanted)
    return removed
  }

  /// Gives up the queue that owes the oldest reply, if only that does not reply: others do, or did when it was silent before.
  ///
  /// - Returns: all its messages; nil when nothing replies.
  mutating func removeSilent() -> [Item]? {
    guard let late = window.awaited else { return nil }
    let lane = late.lane
    // What is sent alone cannot be overtaken, and must not hold up the others for ever.
    let isAlone = window.isAlone && waiting.contains { $0.lane !== lane }
    guard window.isOvertaken(late) || lane.trial.isSilent || isAlone else { return nil }
    lane.trial.isSilent = true
    return window.remove(lane) + remove { $0.lane === lane }
  }
}
