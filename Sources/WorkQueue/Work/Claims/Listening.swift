internal import AMQP
internal import SystemSupport

/// Whether a worker hears the control requests and the claims for one of its queues, and for how long it has.
struct Listening {
  enum State: Equatable {
    /// The worker has `--no-control`, or the broker has refused its control queue, for good or by an internal error.
    case disabled
    case disconnected
    /// The worker is connected, and has no control queue yet.
    case starting
    case active(controlQueue: String)
  }

  private(set) var state: State = .disconnected
  /// When the worker entered `state`.
  private(set) var since: Instant = .past
  /// The broker on which the worker listens, or has listened last.
  private(set) var brokerAddress: Address?
  /// The total length of the active periods that have ended.
  private var earlierTime: Duration = .zero

  var controlQueue: String? { if case .active(let name) = state { name } else { nil } }
  /// Whether the worker listens, or is about to.
  var isConnected: Bool { state != .disabled && state != .disconnected }

  /// Returns for how long the worker has listened in all, which is the clock by which remembered claims expire.
  func totalTime(at now: Instant) -> Duration { earlierTime + (controlQueue == nil ? .zero : now - since) }

  mutating func enter(_ newState: State, on address: Address?, at now: Instant) {
    guard newState != state else { return }
    earlierTime = totalTime(at: now)
    state = newState
    since = now
    if controlQueue != nil { brokerAddress = address }
  }
}
