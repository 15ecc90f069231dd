package import AMQP

/// How a task has ended that its publisher waits for (`publish --wait`).
///
/// The task has a header with its number and the queue for this. A message there has a line for each of many ends, such as
/// "done 17" and "parked 18 exit status 3".
package struct TaskEnd: Equatable, Sendable {
  package enum Fate: String, Sendable {
    case done, parked, dropped
    /// It is in no queue, and no worker has it; the publisher finds that out itself.
    case lost
    /// No end: its output is a task of the queue that `reason` names, whose end counts.
    case passed
  }

  package let number: Int
  package let fate: Fate
  package let reason: String

  package init(number: Int, _ fate: Fate, _ reason: String = "") {
    (self.number, self.fate, self.reason) = (number, fate, reason)
  }

  package static func all(in message: Message) -> [TaskEnd] {
    message.body.split(separator: UInt8(ascii: "\n")).compactMap { line in
      let words = String(decoding: line, as: UTF8.self).split(separator: " ", maxSplits: 2)
      guard words.count > 1, let fate = Fate(rawValue: String(words[0])), let number = Int(words[1]) else {
        return nil
      }
      return TaskEnd(number: number, fate, words.count > 2 ? String(words[2]) : "")
    }
  }

  package var line: String {
    let words = reason.isEmpty ? "" : reason.split(whereSeparator: \.isNewline).joined(separator: " ")
    return "\(fate.rawValue) \(number)\(words.isEmpty ? "" : " ")\(words)\n"
  }

  /// The header of a task whose end is to be said in this queue.
  package static func header(_ number: Int, _ queue: String) -> FieldValue { .text("\(number) \(queue)") }

  /// The number of a task, and the queue for its end; nil when nobody waits.
  static func address(in headers: FieldTable?) -> (number: Int, queue: String)? {
    guard let text = headers?[TaskHeaders.waiter]?.text, let space = text.firstIndex(of: " "),
      let number = Int(text[..<space])
    else { return nil }
    return (number, String(text[text.index(after: space)...]))
  }
}

/// Tells publishers that wait how their tasks have ended: in one message for many ends.
///
/// 1. It is sent before the broker hears of the tasks, so that a worker that is killed has told what will not run again. Only a
///    worker that ends more than fifty tasks a second collects them for some milliseconds: each message costs the broker as
///    much as a task.
/// 2. It has a connection of its own: a broker with an alarm does not read it, and acknowledgements must get through.
struct Notices: ~Copyable {
  /// The time that each message takes of what is allowed, and how much can be saved up.
  private static let (interval, savings) = (Duration.milliseconds(20), Duration.milliseconds(200))

  private let context: WorkerContext
  private var outbox: Outbox<Parcel>
  /// What is not sent yet, by queue.
  private var lines: [String: [UInt8]] = [:]
  /// When the next message is allowed.
  private var opening = Deadline.past

  init(_ context: WorkerContext) {
    var options = OutboxOptions.copies(of: context)
    options.connection.name = context.connection.name + " notices"
    options.operation = "report how tasks have ended"
    // One queue that takes nothing must not hold up the others for ever.
    options.retryFor = .seconds(600)
    outbox = Outbox(options) { _ in }
    outbox.uplink.retryFor = nil
    self.context = context
  }

  var connection: Connection? { outbox.uplink.connection }
  var nextDeadline: Deadline {
    let next = outbox.pending == 0 ? connection?.nextService ?? .never : outbox.nextDeadline
    return lines.isEmpty || !hasRoom ? next : min(next, opening)
  }
  private var hasRoom: Bool { outbox.pending == 0 || outbox.hasRoom }

  /// A task has ended, or returns.
  mutating func add(_ job: Job, _ group: TaskCounts.Group) {
    guard let (number, queue) = TaskEnd.address(in: job.delivery.message.properties.headers) else { return }
    var (fate, reason) = (TaskEnd.Fate.done, "")
    switch group {
    case .done:
      if let next = context.options.answers.next, job.passesWaiter { (fate, reason) = (.passed, next) }
    case .parked, .dropped:
      fate = group == .parked ? .parked : .dropped
      reason = job.result.map { $0.reason ?? $0.outcome.description } ?? ""
    case .retried, .requeued, .released, .held, .stale, .unsettled, .uncounted: return
    }
    lines[queue, default: []] += TaskEnd(number: number, fate, reason).line.utf8
  }

  /// Sends what is allowed now; `isLast` allows all.
  mutating func send(isLast: Bool = false) {
    guard !lines.isEmpty || connection != nil || outbox.pending > 0 else { return }
    if !lines.isEmpty, hasRoom, isLast || opening.hasPassed {
      opening = max(opening, .after(.zero - Self.savings)) + Self.interval
      // Who may publish tasks must not choose any other queue.
      for (queue, lines) in lines where queue.contains(".worker.") {
        let properties = Message.Properties(deliveryMode: .persistent)
        outbox.add(Parcel(Envelope(Message(body: lines, properties: properties), routingKey: queue)))
      }
      lines.removeAll(keepingCapacity: true)
    }
    do throws(AMQPError) {
      try outbox.flush()
      connection?.sendUnsent()
      while let (notice, error) = try outbox.next() {
        // Without its queue, nobody waits any more.
        if let error, error.kind.isRecoverable { _ = outbox.keep(notice, after: error) }
      }
    } catch { _ = outbox.lose(error) }
    context.owesEnds = !lines.isEmpty || outbox.pending > 0
  }

  /// Waits until the broker has everything.
  mutating func finish(within limit: Duration) {
    let end = Deadline.after(limit)
    send(isLast: true)
    while outbox.pending > 0, !end.hasPassed {
      var loop = EventLoop()
      loop.watch(connection)
      loop.wait(until: min(end, outbox.nextDeadline))
      send(isLast: true)
    }
    outbox.disconnect()
  }
}

/// The connections on which a worker publishes: copies and answers, names of queues, and notices.
extension Settler {
  func watch(on loop: inout EventLoop) {
    loop.watch(recorder.connection)
    loop.watch(notices.connection)
    // After a failure nobody reads it any more.
    if failure == nil { outbox.watch(on: &loop) }
  }

  /// Closes them; `isSettled` if the broker has heard of all tasks.
  func close(isSettled: Bool) {
    outbox.disconnect()
    if isSettled { recorder.finish() }
    notices.finish(within: .seconds(2))
  }
}
