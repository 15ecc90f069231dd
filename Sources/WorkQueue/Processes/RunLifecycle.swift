internal import SystemSupport

/// The phases of a `CommandRun`, as a value that makes no system call.
///
///     running ── exit ──► lingering ──┐ all processes are gone,
///        │                            ├─────────────────────────► draining ──► finished
///        └─ SIGTERM ──► terminating ──┘ or are abandoned
///
/// The end of a command's first process says little about the others: a script dies of SIGTERM at once, while the program
/// below it still saves its work. So the time at which the others get SIGKILL depends on how the command has ended:
///
/// - after workq's SIGTERM, or after a stop signal from somebody else: after `--kill-after`;
/// - after any other exit status: after `backgroundGracePeriod`, which the owner can extend to `longGracePeriod`;
/// - after any other signal: at once.
struct RunLifecycle {
  enum Phase: Equatable {
    case running
    /// workq has sent SIGTERM, and waits for all processes of the command.
    case terminating(Outcome)
    /// The command has exited by itself, and its other processes may still run and write output.
    case lingering(Outcome, OutsideStop?)
    /// No process is waited for, and the remaining output is being forwarded.
    case draining(Outcome)
    /// The supervisor has returned the run to its owner.
    case finished(Outcome)
  }

  /// How a command has ended.
  struct Outcome: Equatable {
    var result: RunResult
    /// Whether `result` is workq's reason for terminating the command, and not the command's own status.
    var isImposed: Bool
    /// When the command's first process was reaped; `never` before that.
    var reapTime: Instant = .never
  }

  /// What follows when a command has ended by a stop signal that workq has not sent.
  ///
  /// Slurm, and systemd without `KillMode=mixed`, signal workq and its commands together, in any order.
  struct OutsideStop: Equatable {
    /// Until when the run does not end, and becomes `interrupted` if workq gets a stop signal, too; nil without that wait.
    var workerSignalDeadline: Instant?
    /// Whether the remaining processes have had a stop signal; a second one could end a program that is saving its work.
    var areLeftoversSignalled: Bool = false
  }

  /// How far SIGKILL for the command's processes has got, which takes the same steps in `terminating` and `lingering`.
  enum KillState: Equatable {
    /// The time is `never` while the command runs undisturbed.
    case scheduled(for: Instant)
    case sent(at: Instant)
    /// A process has survived SIGKILL for too long.
    case failed
    /// The run no longer waits for the process that has survived.
    case abandoned(at: Instant)
  }

  enum Input {
    /// workq ends the run with this result, and sends SIGTERM if the command is still running.
    case terminated(RunResult, killAfter: Duration)
    case reaped(RunResult, killAfter: Duration, sparesBackgroundProcesses: Bool)
    case workerSignalAwaited
    case workerSignalChecked(hasArrived: Bool)
    case leftoversSignalled
    case gracePeriodExtended
    case killSent
    case killFailed
    case processesGone
    case processesAbandoned
    case outputTruncated
    case outputForwarded
  }

  /// The time for processes that end by themselves just after their command.
  ///
  /// Examples are the `tee` of `exec > >(tee log)`, and the helpers of Python's multiprocessing.
  private static let backgroundGracePeriod: Duration = .milliseconds(200)
  /// The time for such processes if killing them would fail a task, which must suffice on a busy machine.
  static let longGracePeriod: Duration = .seconds(2)
  /// How long after a command's end workq's own stop signal may arrive, and still count as the same stop.
  private static let stopSignalDelay: Duration = .seconds(1)

  private(set) var phase: Phase = .running
  private(set) var killState: KillState = .scheduled(for: .never)

  var isRunning: Bool { if case .running = phase { true } else { false } }
  var isFinished: Bool { if case .finished = phase { true } else { false } }
  var isLingering: Bool { if case .lingering = phase { true } else { false } }
  var outsideStop: OutsideStop? { if case .lingering(_, let stop) = phase { stop } else { nil } }
  /// When the remaining processes get SIGKILL; `never` after SIGKILL.
  var killTime: Instant { if case .scheduled(let time) = killState { time } else { .never } }
  var abandonTime: Instant { if case .abandoned(let time) = killState { time } else { .never } }

  var outcome: Outcome? {
    switch phase {
    case .running: nil
    case .terminating(let outcome), .lingering(let outcome, _), .draining(let outcome),
      .finished(let outcome):
      outcome
    }
  }

  /// Makes the transition for an input; a debug build traps if the input is illegal in the current phase.
  mutating func apply(_ input: Input, at now: Instant) {
    switch (phase, input) {
    case (.running, .terminated(let result, let killAfter)):
      phase = .terminating(Outcome(result: result, isImposed: true))
      killState = .scheduled(for: now + killAfter)
    case (.lingering(let outcome, let stop), .terminated(let result, _)) where !outcome.isImposed:
      phase = .lingering(Outcome(result: result, isImposed: true, reapTime: outcome.reapTime), stop)
    case (.draining(let outcome), .terminated(let result, _)) where !outcome.isImposed:
      phase = .draining(Outcome(result: result, isImposed: true, reapTime: outcome.reapTime))

    case (.running, .reaped(let result, let killAfter, _)) where result.isStopSignal:
      phase = .lingering(Outcome(result: result, isImposed: false, reapTime: now), OutsideStop())
      killState = .scheduled(for: now + killAfter)
    case (.running, .reaped(let result, _, let sparesBackgroundProcesses)):
      phase = .lingering(Outcome(result: result, isImposed: false, reapTime: now), nil)
      let hasGracePeriod: Bool = if case .exited = result { sparesBackgroundProcesses } else { false }
      killState = .scheduled(for: hasGracePeriod ? now + Self.backgroundGracePeriod : now)
    case (.terminating(var outcome), .reaped):
      outcome.reapTime = now
      phase = .terminating(outcome)

    case (.lingering(let outcome, var stop?), .workerSignalAwaited):
      stop.workerSignalDeadline = outcome.reapTime + Self.stopSignalDelay
      phase = .lingering(outcome, stop)
    case (.lingering(var outcome, let stop?), .workerSignalChecked(hasArrived: true)):
      let isAwaited: Bool = stop.workerSignalDeadline != nil
      guard isAwaited || now <= outcome.reapTime + Self.stopSignalDelay else { break }
      if isAwaited { outcome.result = .interrupted }
      phase = .lingering(outcome, OutsideStop(areLeftoversSignalled: true))
    case (.lingering(let outcome, var stop?), .workerSignalChecked(hasArrived: false)):
      if let deadline = stop.workerSignalDeadline, deadline <= now { stop.workerSignalDeadline = nil }
      phase = .lingering(outcome, stop)
    case (.lingering(let outcome, var stop?), .leftoversSignalled):
      stop.areLeftoversSignalled = true
      phase = .lingering(outcome, stop)
    case (.lingering(let outcome, _), .gracePeriodExtended):
      killState = .scheduled(for: outcome.reapTime + Self.longGracePeriod)

    case (.terminating, .killSent), (.lingering, .killSent):
      killState = .sent(at: now)
    case (.terminating, .killFailed), (.lingering, .killFailed):
      killState = .failed
    case (.terminating(let outcome), .processesGone), (.lingering(let outcome, _), .processesGone):
      phase = .draining(outcome)
    case (.terminating(let outcome), .processesAbandoned), (.lingering(let outcome, _), .processesAbandoned):
      assert(killState == .failed, "only an unkillable process is abandoned")
      phase = .draining(outcome)
      killState = .abandoned(at: now)

    case (.draining(var outcome), .outputTruncated):
      guard !outcome.isImposed, outcome.result != .interrupted else { break }
      outcome.result = .outputTruncated
      phase = .draining(outcome)
    case (.draining(let outcome), .outputForwarded):
      phase = .finished(outcome)
    default:
      assertionFailure("a run that is \(phase) cannot handle \(input)")
    }
  }
}
