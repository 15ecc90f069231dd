import Glibc
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RunLifecycleTests {
  private let cancelled = RunLifecycle.Input.terminated(.cancelled, killAfter: .seconds(10))

  private func time(_ milliseconds: Int) -> Instant { .past + .milliseconds(1000 + milliseconds) }

  private func reaped(_ result: RunResult, spares: Bool = true) -> RunLifecycle.Input {
    .reaped(result, killAfter: .seconds(10), sparesBackgroundProcesses: spares)
  }

  /// Applies inputs at their times, which are milliseconds.
  private func run(_ inputs: KeyValuePairs<Int, RunLifecycle.Input>) -> RunLifecycle {
    var lifecycle = RunLifecycle()
    for (milliseconds, input) in inputs { lifecycle.apply(input, at: time(milliseconds)) }
    return lifecycle
  }

  @Test func `the time of SIGKILL depends on how the command has ended`() {
    #expect(run([:]).killTime == .never)
    #expect(run([0: reaped(.exited(1))]).killTime == time(200))
    #expect(run([0: reaped(.exited(0)), 210: .gracePeriodExtended]).killTime == time(2000))
    #expect(run([0: reaped(.exited(1), spares: false)]).killTime == time(0))
    #expect(run([0: reaped(.signalled(SIGSEGV))]).killTime == time(0))
    #expect(run([0: reaped(.signalled(SIGTERM))]).killTime == time(10_000))
    #expect(run([0: cancelled, 5: reaped(.exited(0))]).killTime == time(10_000))
    #expect(run([0: reaped(.exited(0)), 5: cancelled]).killTime == time(200))
  }

  @Test func `the reason for a termination outlasts the exit status and lost output`() {
    let lifecycle = run([
      0: cancelled, 5: reaped(.exited(0)), 6: .processesGone, 7: .outputTruncated, 8: .outputForwarded,
    ])
    #expect(lifecycle.phase == .finished(.init(result: .cancelled, isImposed: true, reapTime: time(5))))
  }

  @Test func `lost output fails a command that has succeeded`() {
    let lifecycle = run([0: reaped(.exited(0)), 1: .processesGone, 2: .outputTruncated])
    #expect(lifecycle.outcome?.result == .noResult("its output does not fit in TMPDIR"))
  }

  @Test(arguments: [(999, true), (1000, false)])
  func `a stop signal to the worker within a second interrupts the run`(lastCheck: Int, isSameStop: Bool) {
    let lifecycle = run([
      0: reaped(.signalled(SIGTERM)), 1: .workerSignalAwaited,
      lastCheck: .workerSignalChecked(hasArrived: false), 1001: .workerSignalChecked(hasArrived: true),
    ])
    #expect(lifecycle.outcome?.result == (isSameStop ? .interrupted : .signalled(SIGTERM)))
    #expect(lifecycle.outsideStop == .init(areLeftoversSignalled: isSameStop))
  }

  @Test func `a command that survives SIGKILL drains without being reaped`() {
    let lifecycle = run([0: cancelled, 10_000: .killSent, 20_000: .killFailed, 30_000: .processesAbandoned])
    #expect(lifecycle.phase == .draining(.init(result: .cancelled, isImposed: true)))
    #expect(lifecycle.abandonTime == time(30_000))
    #expect(lifecycle.killTime == .never)
  }
}
