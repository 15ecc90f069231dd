internal import AMQP

/// How long the broker lets a worker hold a task: `consumer_timeout`.
///
/// Up to RabbitMQ 4.2, the broker closes the channel when a task takes longer. From 4.3 on, a consumer can request a
/// limit for a quorum queue, and a classic queue has none.
struct ConsumerTimeout {
  /// RabbitMQ's default.
  static let brokerDefault = Duration.seconds(1800)
  /// What a worker requests: it limits its tasks itself. (RabbitMQ 4.3.6 fails with a limit of 300 years.)
  static let requestedLimit = Duration.seconds(30 * 86_400)

  var limit = brokerDefault
  /// How long after a task's delivery a warning is reported.
  var warningAge: Duration { limit * 5 / 6 }
  /// How long a task may wait for its start: it needs the rest of the time to run.
  var maxPrefetchedWait: Duration { limit / 2 }

  /// How long a task may stay unacked while its copy cannot be published.
  var maxPublishWait: Duration { limit * 19 / 20 }

  /// Whether the broker has refused to let us consume because of the request, as it does for classic queues.
  static func isRefused(by error: AMQPError) -> Bool {
    error.reason == .invalidProperty("x-consumer-timeout")
  }

  /// Learns the broker's limit from its reason for closing the channel.
  ///
  /// - Returns: nil when the channel was closed for another reason.
  mutating func learn(from error: AMQPError) -> Duration? {
    guard case .consumerTimeout(let timeout) = error.reason else { return nil }
    limit = timeout
    return limit
  }

  /// The longest time from a task's delivery to its acknowledgement when commands are limited to `timeout`, at most a day.
  ///
  /// Tasks that were prefetched before it run first. One that `mayReturn` waits for `maxPrefetchedWait` at most.
  static func requiredLimit(
    timeout: Duration, killAfter: Duration, prefetch: Int, concurrency jobs: Int,
    requeuesPrefetched mayReturn: Bool
  ) -> Duration {
    let day = Duration.seconds(86_400)
    // Limited before the multiplication, so that it cannot overflow.
    let run = min(timeout, day) + min(killAfter, day)
    let wait = prefetch == 0 ? day : run * ((prefetch + jobs - 1) / jobs)
    return min(run + min(wait, mayReturn ? brokerDefault / 2 : day), day)
  }
}
