internal import AMQP

/// What the broker has to hear about the tasks of one session, at one moment of each turn.
struct News {
  /// With `multiple`, it is for all deliveries up to this one.
  typealias Acknowledgement = (tag: Delivery.Tag, multiple: Bool)

  private var done: [Delivery.Tag] = []
  private var returns: [(tag: Delivery.Tag, end: Delivery.End)] = []
  /// Number of tasks among them that are done: they are lost with the connection.
  private(set) var results = 0
  /// Number of methods sent in this session, and whether one was about a task that is done.
  private(set) var (total, toldResults) = (0, false)
  /// Whether the broker must have read this before another task starts, which may kill this worker: a copy that records a start
  /// was published.
  var needsReceipt = false

  var isEmpty: Bool { done.isEmpty && returns.isEmpty }

  mutating func add(_ tag: Delivery.Tag, _ end: Delivery.End, isResult: Bool) {
    if end == .done { done.append(tag) } else { returns.append((tag, end)) }
    if isResult { results += 1 }
  }

  /// Takes out all; `open` is the number of the oldest delivery that is not finished.
  ///
  /// One acknowledgement is for all before that; those after it are acknowledged singly. It may include tasks that return, so these
  /// are sent first.
  mutating func take(
    before open: UInt64?
  ) -> (returns: [(tag: Delivery.Tag, end: Delivery.End)], acks: [Acknowledgement]) {
    let open = open ?? .max
    var acks: [Acknowledgement] = []
    for tag in done where tag.number > open { acks.append((tag, false)) }
    let count = done.count - acks.count
    let last = done.lazy.filter { $0.number <= open }.max { $0.number < $1.number }
    if let last { acks.append((last, count > 1)) }
    defer {
      done.removeAll(keepingCapacity: true)
      (returns, results) = ([], 0)
    }
    (total, toldResults) = (total + returns.count + acks.count, toldResults || results > 0)
    return (returns, acks)
  }

  mutating func tell(_ connection: Connection, before open: UInt64?) {
    let (returns, acks) = take(before: open)
    for (tag, end) in returns { connection.settle(tag, end) }
    for ack in acks { connection.settle(ack.tag, .done, multiple: ack.multiple) }
    // The only error is a method that is larger than a frame, and this one has ten bytes.
    if needsReceipt { try? connection.requestReceipt() }
    needsReceipt = false
    connection.flush()
  }
}
