internal import AMQP

/// The user's rules for what follows an attempt: which results are retried, how often, and after which delays.
package struct RetryPolicy: Equatable, Sendable {
  /// What an option can ask for after an attempt; the raw values are the words on the command line.
  package enum Action: String, CaseIterable, Sendable {
    case ack
    case retry
    case requeue
    case park
    case drop
  }

  /// The most attempts that `--retry-by broker` allows, which stays below RabbitMQ 4's default delivery limit of 20.
  package static let maxAttemptsByBroker: Int = 15

  /// The exit statuses that have a meaning of their own unless an option gives them another.
  private static let defaultActions: [Int32: Action] = [
    0: .ack,
    // EX_TEMPFAIL of sysexits(3), and qmail's temporary failure.
    75: .retry, 111: .retry,
    // EX_DATAERR of sysexits(3), and qmail's permanent failure.
    65: .park, 100: .park,
  ]

  /// The actions that options have set for single exit statuses.
  package var actionsByExitStatus: [Int32: Action] = [:]
  /// The action after any other failure, including a signal and a timeout.
  package var failureAction: Action = .retry
  /// The number of attempts after which a failing task is parked; zero means no limit.
  package var maxAttempts: Int = 5
  /// The delay before the first retry, which doubles with each attempt up to `maxDelay`.
  package var initialDelay: Duration = .seconds(10)
  package var maxDelay: Duration = .seconds(3600)
  /// Whether a task waits for its retry in its own quorum queue (RabbitMQ 4.3), instead of as a copy in a delay queue.
  package var retriesByBroker: Bool = false

  package init() {}

  /// Whether any failure leads to a requeue without a delay.
  package var mayRequeue: Bool { failureAction == .requeue || actionsByExitStatus.values.contains(.requeue) }

  /// Returns whether a task's own queue delays and counts its retries.
  ///
  /// A classic queue does neither, and may have replaced the quorum queue while the worker was running.
  package func isRetriedByBroker(_ history: DeliveryHistory) -> Bool {
    retriesByBroker && !history.isUncountedRedelivery
  }

  /// Returns the number of the attempt that a delivery leads to, counted from 1.
  ///
  /// With `retriesByBroker`, that includes the broker's delivery count, so a crash or a lost connection uses an
  /// attempt, too.
  func attempt(of delivery: Delivery) -> Int {
    delivery.attempt + (retriesByBroker ? delivery.history.failedDeliveryCount : 0)
  }

  /// Returns whether a task has used up its attempts before the attempt of this number.
  func isExhausted(beforeAttempt attempt: Int) -> Bool { maxAttempts > 0 && attempt > maxAttempts }

  /// Decides what becomes of a task after the attempt of this number, counted from 1.
  ///
  /// `requestedDelay` is the minimum delay that the command has asked for. `isProbe` says whether the task was the
  /// probe during a pause of `--pause-after`.
  func decision(
    for runResult: RunResult, attempt: Int, requestedDelay: Duration? = nil, isProbe: Bool = false
  ) -> Decision {
    let isLastAttempt = isExhausted(beforeAttempt: attempt + 1)
    switch action(for: runResult, isProbe: isProbe) {
    case nil:
      return .release
    case .ack:
      return .ack
    case .park:
      return .park
    case .drop:
      return .drop
    case .retry:
      if isLastAttempt { return .park }
      // A retry by the broker would count the probe as an attempt.
      if isProbe, retriesByBroker { return .requeue }
      return .retry(after: requestedDelay.map { delay(atLeast: $0) } ?? delay(afterAttempt: attempt))
    case .requeue:
      if isLastAttempt { return .park }
      // A requeued probe would be at the head of the queue, and would be the next probe, too.
      return isProbe ? .retry(after: delay(afterAttempt: attempt)) : .requeue
    }
  }

  /// Returns the action for a result, or nil if the attempt does not count because the task is not at fault.
  private func action(for runResult: RunResult, isProbe: Bool) -> Action? {
    // A probe probably fails because a service is down. Only an exit status with an action of its own may park or drop
    // it.
    let sparesProbe = isProbe && (failureAction == .park || failureAction == .drop)
    let generalAction = sparesProbe ? .retry : failureAction
    return switch runResult {
    case .simulated: .ack
    case .interrupted, .outputLost, .stdinUnread, .timedOutInStall, .unrunnable: nil
    case .cancelled, .invalidTask, .attemptsExceeded, .workersDied: .park
    case .callerGone: .drop
    case .exited(let status): actionsByExitStatus[status] ?? Self.defaultActions[status] ?? generalAction
    case .signalled, .timedOut, .noResult: generalAction
    }
  }

  // MARK: Delays

  /// Returns the delay between the attempt of this number and the next.
  func delay(afterAttempt attempt: Int) -> Duration {
    let limit = min(maxDelay, DelayQueue.maxDelay)
    var delay = min(initialDelay, limit)
    for _ in 1..<max(attempt, 1) {
      guard delay > .zero, delay != limit else { break }
      // Adding two durations is much cheaper than multiplying one.
      delay = min(delay + delay, limit)
    }
    return delay
  }

  /// Rounds a delay that a command has requested up to one of `possibleDelays`, because each delay needs a queue of its
  /// own.
  func delay(atLeast requestedDelay: Duration) -> Duration {
    possibleDelays.first { $0 >= requestedDelay } ?? DelayQueue.maxDelay
  }

  /// Returns how long a task waits for room in its failed queue, if it has waited `postponementCount` times before.
  ///
  /// The delay doubles, so that any number of such tasks soon leaves the workers time for other tasks, and lets a drain end.
  func delayBeforeParking(postponementCount: Int) -> Duration {
    delay(atLeast: RetryPolicy().delay(afterAttempt: postponementCount + 1))
  }

  /// The different delays that `delay(afterAttempt:)` has before the last attempt, the shortest first.
  var backoffDelays: [Duration] {
    var delays: [Duration] = []
    while !isExhausted(beforeAttempt: delays.count + 2) {
      let nextDelay = delay(afterAttempt: delays.count + 1)
      guard nextDelay != delays.last else { break }
      delays.append(nextDelay)
    }
    return delays
  }

  /// Every delay that a retry can have, the shortest first.
  ///
  /// These are the delays of `delay(afterAttempt:)`, followed by 1, 2 and 5 times the powers of ten in seconds for
  /// commands that request more. `status`, `failed` and `purge` derive the names of the retry queues from them. A task
  /// that waits with another delay, for example under other options, is still retried, but is not found that
  /// way.
  package var possibleDelays: [Duration] {
    var delays = [delay(afterAttempt: 1)]
    var longestBackoff = delays[0]
    while delay(afterAttempt: delays.count + 1) > longestBackoff {
      longestBackoff = delay(afterAttempt: delays.count + 1)
      delays.append(longestBackoff)
    }
    guard longestBackoff < DelayQueue.maxDelay else { return delays }
    for powerOfTen in sequence(first: 1, next: { $0 * 10 }).prefix(9) {
      let roundDelays = [1, 2, 5].map { Duration.seconds($0 * powerOfTen) }
      delays += roundDelays.filter { $0 > longestBackoff && $0 < DelayQueue.maxDelay }
    }
    return delays + [DelayQueue.maxDelay]
  }
}
