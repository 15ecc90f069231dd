import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RetryPolicyTests {
  @Test(arguments: [(1, []), (3, [10, 20]), (0, [10, 20, 40, 60])])
  func `a worker has one retry queue for each delay before its last attempt`(maxAttempts: Int, seconds: [Int])
  {
    var policy = RetryPolicy()
    policy.maxAttempts = maxAttempts
    policy.maxDelay = .seconds(60)
    #expect(policy.backoffDelays == seconds.map { .seconds($0) })
  }

  private let policy = RetryPolicy()

  @Test(
    arguments: [
      (.simulated, .ack), (.exited(0), .ack), (.exited(1), .retry(after: .seconds(10))),
      (.exited(75), .retry(after: .seconds(10))), (.exited(111), .retry(after: .seconds(10))),
      (.exited(65), .park), (.exited(100), .park), (.signalled(9), .retry(after: .seconds(10))),
      (.timedOut(.seconds(1)), .retry(after: .seconds(10))), (.interrupted, .release),
      (.invalidTask("NUL"), .park), (.attemptsExceeded(attemptCount: 5), .park),
      (.unrunnable("typo", isTemporary: false), .release),
    ] as [(RunResult, Decision)])
  func `maps each result to its decision`(outcome: RunResult, settlement: Decision) {
    #expect(policy.decision(for: outcome, attempt: 1) == settlement)
  }

  @Test(
    arguments: [
      (.retry, .retry(after: .seconds(10))), (.requeue, .requeue), (.park, .park), (.drop, .drop),
      (.ack, .ack),
    ] as [(RetryPolicy.Action, Decision)])
  func `uses the chosen action for retryable failures`(action: RetryPolicy.Action, settlement: Decision) {
    var policy = policy
    policy.failureAction = action
    for outcome in [.exited(1), .signalled(15), .timedOut(.seconds(1))] as [RunResult] {
      #expect(policy.decision(for: outcome, attempt: 1) == settlement)
    }
    #expect(policy.decision(for: .exited(0), attempt: 1) == .ack)
    #expect(policy.decision(for: .exited(65), attempt: 1) == .park)
  }

  @Test func `the probe of a pause is parked or dropped only by its own exit status`() {
    var policy = policy
    for action in [RetryPolicy.Action.park, .drop] {
      policy.failureAction = action
      let failure = policy.decision(for: .exited(1), attempt: 1, isProbe: true)
      #expect(failure == .retry(after: .seconds(10)))
      #expect(policy.decision(for: .exited(65), attempt: 1, isProbe: true) == .park)
    }
  }

  @Test func `uses the action that is configured for an exit status`() {
    var policy = policy
    policy.actionsByExitStatus[0] = .drop
    policy.actionsByExitStatus[7] = .ack
    policy.actionsByExitStatus[65] = .requeue
    #expect(policy.decision(for: .exited(0), attempt: 1) == .drop)
    #expect(policy.decision(for: .exited(7), attempt: 1) == .ack)
    #expect(policy.decision(for: .exited(65), attempt: 1) == .requeue)
  }

  @Test func `parks a task when its last attempt fails, whether failures are retried or requeued`() {
    var policy = policy
    for action in [RetryPolicy.Action.retry, .requeue] {
      policy.failureAction = action
      #expect(policy.decision(for: .exited(1), attempt: 4) != .park)
      #expect(policy.decision(for: .exited(1), attempt: 5) == .park)
      #expect(policy.decision(for: .exited(1), attempt: .max - 1) == .park)
    }
    policy.maxAttempts = 0
    #expect(policy.decision(for: .exited(1), attempt: 1_000_000) == .requeue)
  }

  @Test func `starts no attempt beyond the maximum number of attempts`() {
    #expect(!policy.isExhausted(beforeAttempt: 5))
    #expect(policy.isExhausted(beforeAttempt: 6))
    var endless = policy
    endless.maxAttempts = 0
    #expect(!endless.isExhausted(beforeAttempt: .max))
  }

  @Test func `the retry delay doubles up to its maximum`() {
    let seconds = [10, 20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600]
    for (index, expected) in seconds.enumerated() {
      #expect(policy.delay(afterAttempt: index + 1) == .seconds(expected))
    }
    #expect(policy.delay(afterAttempt: .max) == .seconds(3600))
    #expect(policy.delay(afterAttempt: 0) == .seconds(10))
  }

  @Test func `limits the delay to the longest that a queue supports, and keeps a delay of zero`() {
    var policy = policy
    policy.initialDelay = .zero
    #expect(policy.delay(afterAttempt: 9) == .zero)
    policy.initialDelay = .seconds(86_400 * 40)
    policy.maxDelay = .seconds(86_400 * 4000)
    #expect(policy.delay(afterAttempt: 9) == DelayQueue.maxDelay)
  }

  @Test(arguments: [
    (0, 10), (1, 10), (10, 10), (11, 20), (37, 40), (2560, 2560), (2561, 3600), (3600, 3600), (3601, 5000),
    (5001, 10_000), (90_000, 100_000), (200_001, 500_000), (4_000_000, 5_000_000), (9e9, 315_360_000),
  ])
  func `rounds a delay that the command requests up to a supported delay`(wanted: Double, delay: Double) {
    let settlement = policy.decision(for: .exited(75), attempt: 3, requestedDelay: .seconds(wanted))
    #expect(settlement == .retry(after: .milliseconds(Int64(delay * 1000))))
  }

  @Test func `a requested delay does not cause a retry, and applies when the base delay is zero`() {
    var policy = policy
    #expect(policy.decision(for: .exited(65), attempt: 1, requestedDelay: .seconds(37)) == .park)
    #expect(policy.decision(for: .exited(0), attempt: 1, requestedDelay: .seconds(37)) == .ack)
    #expect(policy.decision(for: .exited(75), attempt: 5, requestedDelay: .seconds(37)) == .park)
    policy.initialDelay = .zero
    #expect(policy.delay(atLeast: .seconds(37)) == .seconds(50))
    #expect(policy.delay(atLeast: .zero) == .zero)
  }

  @Test func `reads an exit status or a signal from a wait status`() {
    #expect(RunResult(waitStatus: 0) == .exited(0))
    #expect(RunResult(waitStatus: 0x0300) == .exited(3))
    #expect(RunResult(waitStatus: 0xff00) == .exited(255))
    #expect(RunResult(waitStatus: 9) == .signalled(9))
    #expect(RunResult(waitStatus: 0x80 | 11) == .signalled(11), "with a core dump")
  }
}
