internal import AMQP

/// How long the broker lets a delivery stay unacked (`consumer_timeout`), and the worker's margins before that limit.
///
/// Up to RabbitMQ 4.2, the broker closes the channel when a delivery exceeds the limit. From 4.3 on, a consumer of a
/// quorum queue can request its own limit, and a classic queue has none. See `TimeLimitTests`.
///
/// A worker that requests no limit assumes `brokerDefault`, until a timeout has shown it another limit.
struct ConsumerTimeout {
  /// How a worker keeps the limit from taking a task away.
  enum Remedy {
    /// The consumer asks for `requestedLimit`.
    case request
    /// The consumer holds old deliveries in a transaction; see `HoldSchedule`.
    case transaction
  }

  static let brokerDefault: Duration = .seconds(1800)
  /// The limit that a worker requests, which is long because `--timeout` is the user's limit for tasks.
  ///
  /// It is not the largest possible number, because RabbitMQ 4.3.6 fails with a limit of 300 years.
  static let requestedLimit: Duration = .seconds(30 * 86_400)

  var limit: Duration = brokerDefault { didSet { maxPrefetchedWait = limit / 2 } }
  /// How long a prefetched task may wait for its start, which leaves the rest of the time for its run.
  ///
  /// This is stored, because the worker reads it in every turn, and dividing a `Duration` is slow.
  private(set) var maxPrefetchedWait: Duration = brokerDefault / 2

  /// The time after its delivery at which a worker that obeys the limit warns about a running task.
  var warningAge: Duration { limit * 5 / 6 }
  /// How long a task may stay unacked while its copy cannot be published.
  var maxPublishWait: Duration { limit * 19 / 20 }

  /// Returns whether the broker has refused `basic.consume` because of `x-consumer-timeout`, as 4.3 does for a classic
  /// queue.
  static func isRefused(by error: AMQPError) -> Bool {
    error.reason == .invalidProperty("x-consumer-timeout")
  }

  /// Takes the broker's limit from the error with which it has closed a channel; AMQP has no way to ask for the limit.
  ///
  /// - Returns: The limit, or nil if the channel was closed for another reason.
  mutating func learn(from error: AMQPError) -> Duration? {
    guard case .consumerTimeout(let timeout) = error.reason else { return nil }
    limit = timeout
    return limit
  }

  /// Returns the longest time from a delivery to its ack when commands are limited to `timeout`, or one day if that is
  /// shorter.
  ///
  /// A task waits for the runs of the tasks that were prefetched before it. With `requeuesPrefetched`, the worker
  /// requeues a task that has waited for `maxPrefetchedWait`. A `prefetch` of zero means no limit.
  static func requiredLimit(
    timeout: Duration, killAfter: Duration, prefetch: Int, concurrency: Int, requeuesPrefetched: Bool
  ) -> Duration {
    let day = Duration.seconds(86_400)
    // Both terms are capped so that the multiplication below cannot overflow.
    let runTime = min(timeout, day) + min(killAfter, day)
    let roundCount = (prefetch + concurrency - 1) / concurrency
    let waitTime = prefetch == 0 ? day : runTime * roundCount
    let maxWaitTime = requeuesPrefetched ? brokerDefault / 2 : day
    return min(runTime + min(waitTime, maxWaitTime), day)
  }
}
