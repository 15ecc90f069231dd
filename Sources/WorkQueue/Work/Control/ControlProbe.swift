internal import AMQP
internal import SystemSupport

/// Finds out when the broker can set up a control queue again, after that has failed with `INTERNAL_ERROR`.
///
/// That error closes the whole connection, which would requeue the worker's tasks, and use up their delivery limit. So
/// each try has a connection of its own. A probe never blocks, and nothing waits for it.
final class ControlProbe {
  private enum State {
    /// No try has succeeded yet; one is running if there is a connection.
    case trying
    /// A try has succeeded, and `connection.close-ok` is outstanding, with which its exclusive queue is gone.
    case closing
    case succeeded
  }

  private let workQueue: String
  private let options: Connection.Options
  private let interval: Duration
  private let timer: LoopTimer
  private var nextTryTime: Instant
  private var state: State = .trying
  private(set) var connection: Connection?

  /// Creates a probe whose first try begins after `interval`.
  init(workQueue: String, options: Connection.Options, interval: Duration, timer: LoopTimer) {
    var options = options
    options.name += " probe"
    self.workQueue = workQueue
    self.options = options
    self.interval = interval
    self.timer = timer
    nextTryTime = timer.turnTime + interval
  }

  var hasSucceeded: Bool { state == .succeeded }

  /// Begins a try at a node if one is due, in place of an unanswered try, and handles the responses that have arrived.
  func advance(at address: Address) {
    guard !hasSucceeded else { return }
    do throws(AMQPError) {
      let isTryDue: Bool = timer.advanceIfDue(&nextTryTime, every: interval)
      if isTryDue {
        reset()
        connection = try Connection(to: address, options: options)
      }
      while let event = try connection?.nextEvent(within: .zero) { try handle(event) }
    } catch  where state == .closing {
      // `connection.close-ok` is reported as a disconnect.
      connection = nil
      state = .succeeded
    } catch {
      options.logVerbose("ps, cancel and pause still do not reach this worker: \(error.fullDescription)")
      reset()
    }
  }

  /// Abandons the running try, and forgets a success.
  func reset() {
    connection.take()?.close(within: .zero)
    state = .trying
  }

  private func handle(_ event: Event) throws(AMQPError) {
    switch event {
    case .opened:
      try connection?.send(.declare(.makeExclusive(forWorkQueue: workQueue)))
    case .queueResponse(_, .failure(let error)):
      throw error
    case .queueResponse(.declare(let queue, _), .success):
      // No control request has this routing key, so no command takes the probe for a worker.
      try connection?.send(.bind(queue.name, exchange: ControlRequest.exchange, routingKey: queue.name))
    case .queueResponse(.bind, .success):
      state = .closing
      connection?.close(within: .zero)
    default:
      break
    }
  }
}
