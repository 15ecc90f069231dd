package import AMQP
internal import SystemSupport

/// Decides whether to repeat a request that may have met a quorum queue while another client was creating that queue.
///
/// RabbitMQ 3.10 to 4.3 record a new quorum queue before they start its process. In between, a passive declare finds the
/// queue, but `basic.consume` and `basic.get` end the connection (`SimultaneousStartTests`). A broken queue gives the
/// same errors, so the retries end when the broker would have given up on the start.
package struct QueueStartRetry {
  /// `START_CLUSTER_TIMEOUT` in RabbitMQ's module `rabbit_quorum_queue`.
  private static let startTimeout: Duration = .seconds(5)

  private let deadline: Instant = .after(startTimeout)
  private var backoff: Backoff = Backoff(from: .milliseconds(100), to: .seconds(1))

  /// Returns the time until the next attempt, or nil if the error counts.
  mutating func nextDelay(after error: AMQPError) -> Duration? {
    guard error.mayBeCausedByStartingQueue, !deadline.hasPassed else { return nil }
    return min(backoff.nextDelay(), deadline.remaining ?? .zero)
  }

  /// Runs `body`, which makes requests about one queue, and repeats it on a new connection while that queue may be starting.
  package static func run(on connection: inout Connection, body: (inout Connection) throws -> Void) throws {
    var retry = QueueStartRetry()
    while true {
      do {
        return try body(&connection)
      } catch let error as AMQPError {
        guard let delay = retry.nextDelay(after: error) else { throw error }
        connection.options.logVerbose("\(error.fullDescription); trying again")
        connection.close()
        EventLoop.wait(until: .after(delay))
        connection = try connection.openAnother()
      }
    }
  }
}
