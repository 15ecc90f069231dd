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

  private static let interval: Duration = .seconds(30)
  /// How long a try may take, during which its connection counts towards the broker's limits.
  private static let timeout: Duration = .seconds(5)
  /// How long the worker must be idle before a try, because the next task of a backlog follows each ack.
  private static let minIdleDuration: Duration = .seconds(1)

  private let workQueue: String
  private let options: Connection.Options
  private let timer: LoopTimer
  /// When the last try began, or else when the error occurred.
  private var lastTryTime: Instant
  /// The time of the first `advance(at:)` since the last `reset()`.
  private var idleSince: Instant?
  private var state: State = .trying
  private(set) var connection: Connection?

  init(workQueue: String, options: Connection.Options, timer: LoopTimer) {
    var options = options
    options.name += " probe"
    self.workQueue = workQueue
    self.options = options
    self.timer = timer
    lastTryTime = timer.turnTime
  }

  var hasSucceeded: Bool { state == .succeeded }

  /// Begins a try at a node if one is due, and handles the responses that have arrived; call this while the worker is idle.
  func advance(at address: Address) {
    assert(!hasSucceeded, "a success is used at once, because the error may return")
    let idleStart: Instant = idleSince ?? timer.turnTime
    idleSince = idleStart
    do throws(AMQPError) {
      if timer.isDueOrSchedule(max(lastTryTime + Self.interval, idleStart + Self.minIdleDuration)) {
        abandonTry()
        lastTryTime = timer.turnTime
        timer.setNeedsAnotherPass()
        connection = try Connection(to: address, options: options)
      }
      if let connection, timer.isDueOrSchedule(lastTryTime + Self.timeout) {
        throw connection.timeoutError(operation: "declare a control queue")
      }
      while let event = try connection?.nextEvent(within: .zero) { try handle(event) }
    } catch  where state == .closing {
      // `connection.close-ok` is reported as a disconnect.
      connection = nil
      state = .succeeded
    } catch {
      options.logVerbose("ps, cancel and pause still do not reach this worker: \(error.fullDescription)")
      abandonTry()
    }
  }

  /// Records that the worker is not idle, and frees the connection of a running try, which a failed task may need.
  func reset() {
    idleSince = nil
    abandonTry()
  }

  private func abandonTry() {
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
