internal import AMQP

/// Counts each queue of some families at a moment without a reader, for a drain and for `workq wait`; it does no I/O.
///
/// No count includes the tasks that a reader such as `workq peek` holds, and such a task does not leave a retry queue. So
/// the search repeats its request for as long as a reader has the queue's `ReadingLock`. The owner sends `request`, passes
/// the response to `record(_:)`, and decides how long a reader may take.
struct ReaderSearch {
  private enum State {
    /// The request counts the queue unless it is locked, and no reader was met yet.
    case testingLock(ReadingLockAttempt)
    /// A reader had the lock at the last test, which the request repeats.
    case awaitingReader(ReadingLockAttempt)
    /// The broker refuses to test the lock, so the request only counts the queue.
    case countingWithoutLock(queue: String)
    case finished
  }

  private let families: [QueueFamily]
  /// The queues whose turn has not come yet.
  private var laterQueues: ArraySlice<String>
  private var state: State = .finished
  private var statuses: [String: Queue.Status] = [:]
  private let logVerbose: (String) -> Void

  init(families: [QueueFamily], logVerbose: @escaping (String) -> Void) {
    self.families = families
    self.logVerbose = logVerbose
    // The work queues come last, because the tasks of the other queues can move there meanwhile.
    let relatedQueues: [String] = families.flatMap { $0.members.dropFirst() }.map(\.name)
    laterQueues = (relatedQueues + families.map(\.workQueue))[...]
    beginNextQueue()
  }

  /// The request to send next, or nil if all queues are counted.
  var request: QueueRequest? {
    switch state {
    case .testingLock(let attempt), .awaitingReader(let attempt):
      .declarePassiveUnlessLocked(attempt.queue, lock: attempt.lock.name)
    case .countingWithoutLock(let queue): .declarePassive(queue)
    case .finished: nil
    }
  }

  /// The queue whose reader holds up the search, if there is one.
  var queueWithReader: String? { if case .awaitingReader(let attempt) = state { attempt.queue } else { nil } }

  /// The counts so far, without the related queues that are missing or whose count the broker has refused.
  var snapshots: [FamilySnapshot] {
    families.map { family in
      let all: [QueueSnapshot] = family.members.map { QueueSnapshot(member: $0, status: statuses[$0.name]) }
      return FamilySnapshot(work: all[0], related: all.dropFirst().filter { !$0.isMissing })
    }
  }

  /// Takes the broker's response to `request`, or its refusal, and returns the time until the next request.
  mutating func record(_ response: QueueResponse) -> Duration {
    switch state {
    case .testingLock(var attempt), .awaitingReader(var attempt):
      switch attempt.record(response) {
      case .granted(let status):
        statuses[attempt.queue] = status
        beginNextQueue()
      case .taken(let retryDelay):
        state = .awaitingReader(attempt)
        return retryDelay
      case .unclear:
        state = .testingLock(attempt)
      case .refused(let error):
        logVerbose("cannot look for readers of '\(attempt.queue)': \(error.detail)")
        state = .countingWithoutLock(queue: attempt.queue)
      }
    case .countingWithoutLock(let queue):
      if case .success(let status) = response { statuses[queue] = status }
      beginNextQueue()
    case .finished:
      assertionFailure("a finished search has no request")
    }
    return .zero
  }

  private mutating func beginNextQueue() {
    state = laterQueues.popFirst().map { .testingLock(ReadingLockAttempt(for: $0)) } ?? .finished
  }
}
