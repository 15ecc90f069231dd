internal import AMQP
internal import SystemSupport

/// Whether and why the worker is shutting down, and how long it still waits.
///
/// Any part of the worker may begin the shutdown. The worker's loop then carries it out.
final class Shutdown {
  /// What a stopping worker waits for once no task is running, each for a limited time.
  enum Wait: Hashable {
    /// The publisher confirms of copies and outputs.
    case confirms
    /// The redeliveries of orphaned tasks.
    case redeliveries
    /// The connection for the last messages about claims.
    case claims
    /// `basic.cancel-ok`, which follows all deliveries that are still on their way.
    case cancelOk
  }

  private static let waitTimeout: Duration = .seconds(5)
  /// How long a worker waits for confirms if it has reached one of its limits, or would otherwise lose a task.
  private static let unhurriedConfirmTimeout: Duration = .seconds(30)

  private let gracePeriod: Duration?
  private let timer: LoopTimer
  /// The most severe reason so far; nil while the worker is not shutting down.
  private(set) var reason: StopReason?
  private(set) var startTime: Instant?
  /// Whether a signal has asked the worker to stop, so that the next signal stops the worker at once.
  private(set) var hasSignal: Bool = false
  /// A failure that stops the worker once no command runs, unless it is withdrawn before; no task starts meanwhile.
  ///
  /// Unlike a shutdown, this lets a worker with a task of days reconnect, and return to work if the failure ends.
  var pendingFailure: AMQPError? { didSet { timer.setNeedsAnotherPass() } }
  /// The reasons that the loop has yet to act on: at most the first reason and the first signal.
  private var unhandledReasons: [StopReason] = []
  private var graceDeadline: Instant = .never
  private var waitDeadlines: [Wait: Instant] = [:]

  /// Creates the state of a worker whose tasks may run for `gracePeriod` after a signal, or without a limit if that is
  /// nil.
  init(gracePeriod: Duration?, timer: LoopTimer) {
    self.gracePeriod = gracePeriod
    self.timer = timer
  }

  var isUnderway: Bool { startTime != nil }
  /// Whether the time that running tasks have after a signal (`--grace`) is up, and they were not interrupted yet.
  var isGracePeriodOver: Bool { timer.isDueOrSchedule(graceDeadline) }

  /// Begins the shutdown, or records a further reason for it.
  ///
  /// The first failure replaces any other reason. An unread task replaces any reason but a failure, because the user must
  /// learn why that task is not done. A signal replaces a limit that was reached.
  func begin(_ newReason: StopReason) {
    timer.setNeedsAnotherPass()
    let isFirstReason = reason == nil
    if isFirstReason { startTime = timer.currentTime() }

    var isFirstSignal = false
    if case .signal = newReason, !hasSignal {
      isFirstSignal = true
      hasSignal = true
      // A wait for confirms starts again, with the shorter timeout.
      resetWait(for: .confirms)
      if let gracePeriod { graceDeadline = timer.currentTime() + gracePeriod }
    }

    let isMoreSevere = (newReason.isFailure || newReason == .stdinUnread) && reason?.isFailure != true
    let isSignalAfterLimit = isFirstSignal && reason == .limitReached
    if isFirstReason || isMoreSevere || isSignalAfterLimit { reason = newReason }
    if isFirstReason || isFirstSignal { unhandledReasons.append(newReason) }
  }

  /// Removes and returns a reason that the loop has not acted on yet.
  func takeUnhandledReason() -> StopReason? { unhandledReasons.popLast() }

  /// Records that the running tasks were interrupted, so that `isGracePeriodOver` is true only once.
  func endGracePeriod() { graceDeadline = .never }

  /// Starts the timeout of a wait, unless it is running already.
  func beginWait(for wait: Wait, mayLoseTask: Bool = false) {
    assert(isUnderway, "only a stopping worker limits these waits")
    guard waitDeadlines[wait] == nil else { return }
    let isUnhurried = mayLoseTask || (wait == .confirms && reason == .limitReached)
    waitDeadlines[wait] =
      timer.currentTime() + (isUnhurried ? Self.unhurriedConfirmTimeout : Self.waitTimeout)
  }

  /// Lets the timeout of a wait begin anew at the next `beginWait(for:)`.
  func resetWait(for wait: Wait) { waitDeadlines[wait] = nil }

  /// Returns whether a wait has begun and has lasted too long.
  func hasTimedOut(_ wait: Wait) -> Bool { timer.isDueOrSchedule(waitDeadlines[wait] ?? .never) }
}
