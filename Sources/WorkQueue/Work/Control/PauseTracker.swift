internal import AMQP
internal import SystemSupport

/// Tracks, in a worker, which processes have paused one of the worker's queues.
///
/// A pause is a lease, which the pausing process renews every second. The worker checks the `PauseMarkerQueue` on each
/// new connection, and again when all leases have expired.
struct PauseTracker {
  private struct Lease {
    let startTime: Instant
    var deadline: Instant
  }

  private enum MarkerCheckState {
    case due
    case sent
    case completed
  }

  /// The ID that stands for a process whose pause the marker queue has shown, but from which no request has arrived yet.
  private static let unknownPauser: String = ""
  /// The shortest time after which the marker queue is checked again while the pausing process is unknown.
  private static let minMarkerCheckInterval: Duration = .seconds(1)

  private let workQueue: String
  /// The leases by the IDs of their processes.
  private var leases: [String: Lease] = [:]
  /// Whether a pausing process has stopped renewing its lease without sending a resume request.
  private var hasLostPauser: Bool = false
  private var markerCheck: MarkerCheckState = .due

  init(workQueue: String) { self.workQueue = workQueue }

  var isPaused: Bool { !leases.isEmpty }
  /// Whether the marker queue was checked on this connection, which must happen before the worker consumes.
  var hasCheckedMarker: Bool { markerCheck == .completed }

  // MARK: Control requests

  /// Starts or renews the lease of a process.
  ///
  /// - Returns: The event to report, if the queue was not paused before.
  mutating func recordPause(by pauser: String) -> WorkerEvent? {
    let event: WorkerEvent? = isPaused ? nil : .pausedByRequest(queue: workQueue, pauser: pauser)
    if pauser != Self.unknownPauser { hasLostPauser = false }
    // The process is taken to be the unknown pauser, if there is one, and takes over its lease.
    let unknownLease = leases.removeValue(forKey: Self.unknownPauser)
    let now = Instant.now
    let startTime = leases[pauser]?.startTime ?? unknownLease?.startTime ?? .now
    var duration = PauseMarkerQueue.timeToLive
    if pauser == Self.unknownPauser {
      // Until a request of the process arrives, the marker queue is checked again at growing intervals.
      duration = min(duration, max(Self.minMarkerCheckInterval, now - startTime))
    }
    leases[pauser] = Lease(startTime: startTime, deadline: now + duration)
    return event
  }

  /// Ends the lease of a process; the leases of other processes continue.
  ///
  /// - Returns: The event to report, if this has ended the last lease.
  mutating func recordResume(by pauser: String) -> WorkerEvent? {
    guard isPaused else { return nil }
    if leases[Self.unknownPauser] != nil, leases[pauser] == nil {
      // The unknown pauser may be another process, so its lease only expires, which makes the worker check the marker
      // queue again (story `end-of-one-pause`).
      leases[Self.unknownPauser]?.deadline = .now
    } else {
      leases[pauser] = nil
      leases[Self.unknownPauser] = nil
    }
    guard !isPaused else { return nil }
    return clearPauses(isPauserLost: hasLostPauser)
  }

  /// Ends all leases, because the broker refuses the worker's replies.
  ///
  /// - Returns: The event to report, if the queue was paused.
  mutating func abandon(after refusal: AMQPError) -> WorkerEvent? {
    guard isPaused else { return nil }
    leases = [:]
    hasLostPauser = false
    return .pauseIgnored(queue: workQueue, refusal: refusal)
  }

  /// Ends all leases, and returns the event to report.
  private mutating func clearPauses(isPauserLost: Bool) -> WorkerEvent {
    leases = [:]
    hasLostPauser = false
    return .resumedByRequest(queue: workQueue, isPauserLost: isPauserLost)
  }

  // MARK: The marker queue

  /// Begins a check of the marker queue if the connection is new, or if all leases have expired.
  ///
  /// If the leases expire without a connection, or before the previous check has completed, the pause is over.
  ///
  /// - Returns: The event to report, if the pause is over.
  mutating func checkMarkerIfDue(
    timer: LoopTimer, on connection: Connection?
  ) throws(AMQPError) -> WorkerEvent? {
    if isPaused, let lastDeadline = leases.values.map(\.deadline).max() {
      let haveAllExpired = timer.isDueOrSchedule(lastDeadline)
      if haveAllExpired {
        guard markerCheck == .completed, connection != nil else { return clearPauses(isPauserLost: true) }
        stayPausedUntilMarkerIsChecked(from: timer.turnTime)
      }
    }
    if markerCheck == .due, let connection {
      markerCheck = .sent
      try connection.send(PauseMarkerQueue.deleteIfEmptyRequest(for: workQueue))
    }
    return nil
  }

  /// Replaces the expired leases with the lease of an unknown pauser, which the next check renews or ends.
  private mutating func stayPausedUntilMarkerIsChecked(from now: Instant) {
    let startTime = leases.values.map(\.startTime).min() ?? now
    if leases[Self.unknownPauser] == nil { hasLostPauser = true }
    markerCheck = .due
    leases = [Self.unknownPauser: Lease(startTime: startTime, deadline: now + PauseMarkerQueue.timeToLive)]
  }

  /// Handles the response to a `queue.delete` or a passive declare of the marker queue.
  ///
  /// - Returns: The event to report, if a pause has begun or ended.
  mutating func handleResponse(
    to request: QueueRequest, response: QueueResponse, on connection: Connection?
  ) throws(AMQPError) -> WorkerEvent? {
    let isPaused: Bool
    switch (request, response) {
    case (.delete, .failure(let error)) where error.kind == .preconditionFailed:
      // The marker queue contains a message, or its node is down. A passive declare tells the two cases apart.
      try connection?.send(.declarePassive(RelatedQueueNames(of: workQueue).pauseMarker))
      return nil
    case (.declare, .success(let status)):
      isPaused = status.readyCount > 0
    default:
      // This includes a worker without permission for the marker queue, which starts unpaused.
      isPaused = false
    }
    markerCheck = .completed
    if isPaused { return recordPause(by: Self.unknownPauser) }
    return recordResume(by: Self.unknownPauser)
  }

  mutating func handleDisconnect() { markerCheck = .due }

  /// Renews all leases on a new connection, because the pausing processes need time to reconnect, too.
  mutating func renewAfterConnect() {
    leases = leases.mapValues { Lease(startTime: $0.startTime, deadline: .now + PauseMarkerQueue.timeToLive) }
  }
}
