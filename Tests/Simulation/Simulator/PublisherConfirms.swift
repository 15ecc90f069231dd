/// The messages that a channel has published, until they are confirmed.
struct PublisherConfirms {
  /// Confirms are sent together after this time.
  static let delay = Time.seconds(0.000_1)
  var isOn = false
  private var last: UInt64 = 0
  /// The tasks of unconfirmed messages, by their tags.
  private var tasks: [UInt64: TaskRecord?] = [:]
  /// When each confirm was sent.
  private var sent: [(task: TaskRecord, time: Time)] = []
  /// What is to be confirmed together.
  private var ready: [(tag: UInt64, isAck: Bool)] = []

  /// The tasks of which the client may not know whether they have arrived; it has heard what was sent before `time`.
  func tasksInDoubt(since time: Time) -> [TaskRecord] {
    tasks.values.compactMap(\.self) + sent.filter { $0.time >= time }.map(\.task)
  }

  /// - Returns: the message's tag.
  mutating func recordPublish(_ task: TaskRecord?) -> UInt64 {
    last += 1
    if isOn { tasks[last] = .some(task) }
    return last
  }

  /// - Returns: whether it is the first of those that are sent together.
  mutating func add(_ tag: UInt64, isAck: Bool, _ now: Time) -> Bool {
    if let task = tasks.removeValue(forKey: tag) ?? nil { sent.append((task, now + Self.delay)) }
    ready.append((tag, isAck))
    return ready.count == 1
  }

  /// What to send: one confirm may stand for all before it.
  mutating func take() -> [(method: Method, tag: UInt64, isMultiple: Bool)] {
    defer { ready = [] }
    let open = tasks.keys.min() ?? last + 1
    var (rest, confirms) = (ready, [(method: Method, tag: UInt64, isMultiple: Bool)]())
    if rest.count > 1, rest.allSatisfy(\.isAck), let last = rest.map(\.tag).filter({ $0 < open }).max() {
      confirms.append((.ack, last, true))
      rest.removeAll { $0.tag <= last }
    }
    return confirms + rest.map { ($0.isAck ? .ack : .nack, $0.tag, false) }
  }
}
