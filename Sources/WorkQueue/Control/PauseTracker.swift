internal import AMQP
internal import SystemSupport

/// Who has paused a queue, as far as this worker knows.
///
/// A pause is a lease, which its process renews each second. On each connection, and when nothing was heard of a pause for too long,
/// the worker asks the broker, which knows it by a `PauseMarkerQueue`.
struct PauseTracker {
  private typealias ActivePause = (since: Instant, end: Instant)

  private let workQueue: String
  /// By the names of the processes; "" is a pause that the broker knows, and that has not said its name yet.
  private var pausesByPauser: [String: ActivePause] = [:]
  /// Whether a process that had paused the queue was not heard of any more.
  private var hasLostPauser = false
  /// The question to the broker, once on each connection.
  private enum MarkerCheckState { case due, sent, completed }
  private var markerCheck = MarkerCheckState.due

  init(workQueue queue: String) { self.workQueue = queue }

  var isEmpty: Bool { pausesByPauser.isEmpty }
  /// Whether tasks may be taken as far as the broker knows.
  var hasCheckedMarker: Bool { markerCheck == .completed }

  // MARK: Requests

  /// A process has paused the queue, or renews that.
  ///
  /// - Returns: what is to be reported.
  mutating func recordPause(by process: String) -> WorkerEvent? {
    let event: WorkerEvent? = isEmpty ? .pausedByRequest(queue: workQueue, pauser: process) : nil
    if !process.isEmpty { hasLostPauser = false }
    // It is the one that had not said its name.
    let unnamed = pausesByPauser.removeValue(forKey: "")
    let (now, since) = (Instant.now, pausesByPauser[process]?.since ?? unnamed?.since ?? .now)
    // Until its requests arrive, the broker is asked again, less and less often.
    let time = process.isEmpty ? max(.seconds(1), now - since) : PauseMarkerQueue.timeToLive
    pausesByPauser[process] = (since, now + min(time, PauseMarkerQueue.timeToLive))
    return event
  }

  /// A process goes on, which another one that pauses the queue does not notice.
  mutating func recordResume(by process: String) -> WorkerEvent? {
    guard !isEmpty else { return nil }
    if let unnamed = pausesByPauser[""], !process.isEmpty, pausesByPauser[process] == nil {
      // That can be another one: the broker is asked.
      pausesByPauser[""] = (unnamed.since, .now)
    } else {
      (pausesByPauser[process], pausesByPauser[""]) = (nil, nil)
    }
    return isEmpty ? clearPauses(pauserWasLost: hasLostPauser) : nil
  }

  private mutating func clearPauses(pauserWasLost isLost: Bool) -> WorkerEvent {
    (pausesByPauser, self.hasLostPauser) = ([:], false)
    return .resumedByRequest(queue: workQueue, isPauserLost: isLost)
  }

  // MARK: The broker

  /// Asks the broker if it is time; without a connection, a pause of which nothing is heard is over.
  mutating func checkMarkerIfDue(timer clock: LoopTimer, on connection: Connection?) throws(AMQPError)
    -> WorkerEvent?
  {
    if let end = pausesByPauser.values.map(\.end).max(), clock.isDueOrSchedule(end) {
      guard markerCheck == .completed, connection != nil else { return clearPauses(pauserWasLost: true) }
      let since = pausesByPauser.values.map(\.since).min() ?? clock.turnTime
      (hasLostPauser, markerCheck) = (hasLostPauser || pausesByPauser[""] == nil, .due)
      pausesByPauser = ["": (since, clock.turnTime + PauseMarkerQueue.timeToLive)]
    }
    if markerCheck == .due, let connection {
      markerCheck = .sent
      try connection.send(PauseMarkerQueue.deleteIfEmptyRequest(for: workQueue))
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
      try connection?.send(.declarePassive(PauseMarkerQueue.name(for: workQueue)))
      return nil
    case (.declare, .success(let status)): isPaused = status.readyCount > 0
    // Without the permission to ask, a worker starts as in earlier versions.
    default: break
    }
    markerCheck = .completed
    return isPaused ? recordPause(by: "") : recordResume(by: "")
  }

  mutating func handleDisconnect() { markerCheck = .due }

  /// Who pauses the queue must connect again, too.
  mutating func renewAfterConnect() {
    pausesByPauser = pausesByPauser.mapValues { ($0.since, .now + PauseMarkerQueue.timeToLive) }
  }
}
