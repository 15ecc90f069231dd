internal import AMQP
internal import SystemSupport

/// Who has paused a queue, as far as this worker knows.
///
/// A pause is a lease, which its process renews each second. On each connection, and when nothing was heard of a pause for too long,
/// the worker asks the broker, which knows it by a `PauseQueue`.
struct Pauses {
  private typealias Lease = (since: Instant, end: Instant)

  private let queue: String
  /// By the names of the processes; "" is a pause that the broker knows, and that has not said its name yet.
  private var leases: [String: Lease] = [:]
  /// Whether a process that had paused the queue was not heard of any more.
  private var isLost = false
  /// The question to the broker, once on each connection.
  private enum Inquiry { case due, sent, answered }
  private var inquiry = Inquiry.due

  init(of queue: String) { self.queue = queue }

  var isEmpty: Bool { leases.isEmpty }
  /// Whether tasks may be taken as far as the broker knows.
  var areKnown: Bool { inquiry == .answered }

  // MARK: Requests

  /// A process has paused the queue, or renews that.
  ///
  /// - Returns: what is to be reported.
  mutating func begin(by process: String) -> WorkerEvent? {
    let event: WorkerEvent? = isEmpty ? .pausedByRequest(queue: queue, pauser: process) : nil
    if !process.isEmpty { isLost = false }
    // It is the one that had not said its name.
    let unnamed = leases.removeValue(forKey: "")
    let (now, since) = (Instant.now, leases[process]?.since ?? unnamed?.since ?? .now)
    // Until its requests arrive, the broker is asked again, less and less often.
    let time = process.isEmpty ? max(.seconds(1), now - since) : PauseQueue.time
    leases[process] = (since, now + min(time, PauseQueue.time))
    return event
  }

  /// A process goes on, which another one that pauses the queue does not notice.
  mutating func end(by process: String) -> WorkerEvent? {
    guard !isEmpty else { return nil }
    if let unnamed = leases[""], !process.isEmpty, leases[process] == nil {
      // That can be another one: the broker is asked.
      leases[""] = (unnamed.since, .now)
    } else {
      (leases[process], leases[""]) = (nil, nil)
    }
    return isEmpty ? resumed(isLost: isLost) : nil
  }

  private mutating func resumed(isLost: Bool) -> WorkerEvent {
    (leases, self.isLost) = ([:], false)
    return .resumedByRequest(queue: queue, isPauserLost: isLost)
  }

  // MARK: The broker

  /// Asks the broker if it is time; without a connection, a pause of which nothing is heard is over.
  mutating func step(_ clock: LoopTimer, on connection: Connection?) throws(AMQPError) -> WorkerEvent? {
    if let end = leases.values.map(\.end).max(), clock.isDueOrSchedule(end) {
      guard inquiry == .answered, connection != nil else { return resumed(isLost: true) }
      let since = leases.values.map(\.since).min() ?? clock.turnTime
      (isLost, inquiry) = (isLost || leases[""] == nil, .due)
      leases = ["": (since, clock.turnTime + PauseQueue.time)]
    }
    if inquiry == .due, let connection {
      inquiry = .sent
      try connection.send(PauseQueue.deleteIfEmptyRequest(for: queue))
    }
    return nil
  }

  /// Takes the answer to such a question.
  mutating func handleResponse(
    to question: QueueRequest, response answer: Result<Queue.Status, AMQPError>, on connection: Connection?
  ) throws(AMQPError) -> WorkerEvent? {
    var isPaused = false
    switch (question, answer) {
    case (.delete, .failure(let error)) where error.kind == .preconditionFailed:
      // There is a message in the queue, or its node is down.
      try connection?.send(.declarePassive(PauseQueue.name(for: queue)))
      return nil
    case (.declare, .success(let status)): isPaused = status.readyCount > 0
    // Without the permission to ask, a worker starts as in earlier versions.
    default: break
    }
    inquiry = .answered
    return isPaused ? begin(by: "") : end(by: "")
  }

  mutating func connectionLost() { inquiry = .due }

  /// Who pauses the queue must connect again, too.
  mutating func connected() { leases = leases.mapValues { ($0.since, .now + PauseQueue.time) } }
}
