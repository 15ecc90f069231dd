internal import AMQP

/// What happens to a task, by the outcome of its attempt.
package struct RetryPolicy: Equatable, Sendable {
  /// The actions that options can name.
  package enum Action: String, CaseIterable, Sendable {
    case ack = "ack"
    case retry
    case requeue
    case park
    case drop
  }

  /// The actions of exit statuses that differ from the usual ones.
  package var actionsByExitStatus: [Int32: Action] = [:]
  /// The action of every other failure, including signals and time limits.
  package var failureAction = Action.retry
  /// Maximum attempts before a task is parked; 0 means no limit.
  package var maxAttempts = 5
  /// The first retry's delay; it doubles with each attempt, up to `maxDelay`.
  package var initialDelay = Duration.seconds(10)
  package var maxDelay = Duration.seconds(3600)
  /// Whether a task waits for its retry in the quorum queue itself (RabbitMQ 4.3), instead of as a copy in a waiting
  /// queue.
  package var retriesByBroker = false
  /// The queue's delivery limit is 20 by default: attempts must stay below.
  package static let maxAttemptsByBroker = 15
  package init() {}

  /// Whether a failed task can be requeued at once.
  package var mayRequeue: Bool { failureAction == .requeue || actionsByExitStatus.values.contains(.requeue) }

  /// Whether the queue itself delays and counts this task's retries.
  ///
  /// A classic queue does neither; it may have taken the place of the quorum queue.
  package func isRetriedByBroker(_ history: DeliveryHistory) -> Bool {
    retriesByBroker && !history.isUncountedRedelivery
  }

  /// The number of the attempt that this delivery leads to, from 1.
  ///
  /// The broker counts its own retries; a dead worker or a lost connection counts, too.
  func attempt(of delivery: Delivery) -> Int {
    delivery.attempt + (retriesByBroker ? delivery.history.deliveryCount : 0)
  }

  /// Whether the task must not be started again.
  func isExhausted(beforeAttempt attempt: Int) -> Bool {
    maxAttempts > 0 && attempt > maxAttempts
  }

  /// What these exit statuses mean if no option says otherwise; any other only says that the task has failed.
  private static let defaultActions: [Int32: Action] = [
    0: .ack,
    // EX_TEMPFAIL of sysexits(3), and qmail's temporary failure.
    75: .retry, 111: .retry,
    // EX_DATAERR, and qmail's permanent failure.
    65: .park, 100: .park,
  ]

  /// The settlement of a task after this outcome of the attempt of this number, from 1.
  ///
  /// `retryIn` is the minimum delay that the command has requested. With `isProbe`, it was the one task that is tried
  /// during a pause.
  func decision(
    for outcome: RunResult, attempt: Int, requestedDelay retryIn: Duration? = nil, isProbe: Bool = false
  ) -> Decision {
    // Only an exit status with an action of its own says that the task is to blame, and not what all tasks need.
    let onFailure = isProbe && [.park, .drop].contains(failureAction) ? .retry : failureAction
    let action: Action? =
      switch outcome {
      case .simulated: .ack
      case .interrupted, .unrunnable: nil
      case .cancelled, .invalidTask, .attemptsExceeded, .workersDied: .park
      case .callerGone: .drop
      case .exited(let status): actionsByExitStatus[status] ?? Self.defaultActions[status] ?? onFailure
      case .signalled, .timedOut, .noResult: onFailure
      }
    let isLast = isExhausted(beforeAttempt: attempt + 1)
    return switch action {
    case nil: .release
    case .ack?: .ack
    case .park?: .park
    case .drop?: .drop
    case .retry? where isLast, .requeue? where isLast: .park
    // The queue itself would count the attempt, and deliver the same task next.
    case .retry? where isProbe && retriesByBroker: .requeue
    case .retry?: .retry(after: retryIn.map { delay(atLeast: $0) } ?? delay(afterAttempt: attempt))
    // At the head of the queue, it would be the next one that is tried.
    case .requeue?: isProbe ? .retry(after: delay(afterAttempt: attempt)) : .requeue
    }
  }

  /// The delay after the attempt of this number.
  func delay(afterAttempt attempt: Int) -> Duration {
    let limit = min(maxDelay, DelayQueue.maxDelay)
    var delay = min(initialDelay, limit)
    for _ in 1..<max(attempt, 1) {
      guard delay > .zero && delay != limit else { break }
      delay = min(delay + delay, limit)  // a multiplication takes a hundred times as long
    }
    return delay
  }

  /// The delay for a command that requests `wanted`, rounded up: each delay needs a queue, so there must be few.
  func delay(atLeast wanted: Duration) -> Duration {
    possibleDelays.first { $0 >= wanted } ?? DelayQueue.maxDelay
  }

  /// Every delay that a retry can have, the shortest first: those of `delay(afterAttempt:)`, and for commands that request more
  /// 1, 2 or 5 times a power of ten in seconds.
  ///
  /// `status`, `failed` and `purge` find the waiting queues by them: tasks with other delays, such as those of an earlier version,
  /// return all the same, but are not shown.
  package var possibleDelays: [Duration] {
    let longest = DelayQueue.maxDelay
    var (delays, last) = ([Duration](), Duration.seconds(-1))
    while case let next = delay(afterAttempt: delays.count + 1), next > last {
      delays.append(next)
      last = next
    }
    for unit in sequence(first: 1, next: { $0 * 10 }).prefix(9) {
      delays += [1, 2, 5].map { Duration.seconds($0 * unit) }.filter { $0 > last && $0 < longest }
    }
    return last < longest ? delays + [longest] : delays
  }
}
