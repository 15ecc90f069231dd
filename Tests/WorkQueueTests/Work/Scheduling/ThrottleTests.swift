import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ThrottleTests {
  /// What a worker reports of a pause; without failures, its end.
  private struct Pause: Equatable {
    var failures = 0
    var delay = Duration.zero

    init(failures: Int = 0, delay: Duration = .zero) {
      self.failures = failures
      self.delay = delay
    }

    init?(_ event: WorkerEvent?) {
      switch event {
      case .pausedAfterFailures(let failures, let delay, _):
        self.failures = failures
        self.delay = delay
      case .resumedAfterFailures: break
      default: return nil
      }
    }
  }

  private let clock = LoopTimer()

  private func throttle(_ rate: Throttle.Rate? = nil, pauseAfter: Int? = nil) -> Throttle {
    var policy = RetryPolicy()
    policy.initialDelay = .seconds(100)
    policy.maxDelay = .seconds(300)
    return Throttle(rate: rate, pauseAfter: pauseAfter, policy: policy, timer: clock)
  }

  @Test(arguments: [(10, 1, 10), (600, 60, 10), (1, 1, 1), (5, 3600, 1)])
  func `starts at most the tasks of one second at once`(tasks: Int, seconds: Int, burst: Int) throws {
    let throttle = throttle(Throttle.Rate(tasks, in: .seconds(seconds)))
    let first = Instant.now
    var count = 0
    while throttle.gate == .open, count < 1000 {
      count += 1
      throttle.recordAttempt(taskNumber: count)
    }
    #expect(count == burst)
    #expect(clock.nextWakeUp != .never, "it is known when the next one may start")
    #expect(clock.nextWakeUp >= first + .seconds(1))
  }

  @Test func `limits the prefetch to 60 s of tasks, and stops consuming before a longer wait`() {
    let slow = throttle(Throttle.Rate(1, in: .seconds(3600)))
    let first = slow.gate
    #expect(first == .open)
    slow.recordAttempt(taskNumber: 1)
    let gate = slow.gate
    #expect(gate == .requeuesPrefetched)
    let quick = throttle(Throttle.Rate(2, in: .seconds(60)))
    quick.recordAttempt(taskNumber: 1)
    let other = quick.gate
    #expect(other == .holdsPrefetched)
    #expect(Throttle.Rate(2, in: .seconds(60)).maxUsefulPrefetch == 2)
    #expect(Throttle.Rate(1, in: .seconds(3600)).maxUsefulPrefetch == 1)
    #expect(Throttle.Rate(100, in: .seconds(1)).maxUsefulPrefetch == 6000)
  }

  @Test func `an outage of the command ends with a run that began after it`() {
    let throttle = throttle()
    let running = Instant.now
    let news = (1...2).map { _ -> Bool? in
      guard
        case .retry(_, let isNewReason) = throttle.recordOutage(reason: "no such file", isSpawnFailure: true)
      else {
        return nil
      }
      return isNewReason
    }
    #expect(news == [true, false])
    let ends = [
      throttle.recordFinishedRun(startedAt: running) != nil,
      throttle.recordFinishedRun(startedAt: .now) != nil,
    ]
    #expect(ends == [false, true], "the first run began before")
    let rest = throttle.gate
    #expect(rest == .open)
  }

  @Test func `pauses after failures in a row, then tries a single task and doubles the delay`() {
    let throttle = throttle(pauseAfter: 3)
    func ended(_ number: Int, isSuccess: Bool) -> Pause? {
      Pause(
        throttle.recordResult(
          taskNumber: number, isFirstAttempt: true, message: Message(body: Array("\(number)".utf8)),
          isSuccess: isSuccess))
    }
    let first = [false, false, true, false, false].enumerated().map {
      ended($0.offset, isSuccess: $0.element)
    }
    #expect(first == [nil, nil, nil, nil, nil])
    let third = ended(6, isSuccess: false)
    #expect(third == Pause(failures: 3, delay: .seconds(100)))
    let pause = throttle.gate
    #expect(pause == .requeuesUnstarted)
    let other = ended(7, isSuccess: false)
    #expect(other == nil, "one that ran already changes nothing")
    throttle.recordAttempt(taskNumber: 8)
    let isProbe = throttle.isProbe(8)
    #expect(isProbe)
    let probe = ended(8, isSuccess: false)
    #expect(probe == Pause(failures: 5, delay: .seconds(200)))
    throttle.recordAttempt(taskNumber: 9)
    let success = ended(9, isSuccess: true)
    #expect(success == Pause())
    let end = throttle.gate
    #expect(end == .open)
  }

  @Test func `one task that fails again and again causes no pause`() {
    let throttle = throttle(pauseAfter: 2)
    let changes = (1...9).map {
      Pause(
        throttle.recordResult(
          taskNumber: $0, isFirstAttempt: $0 == 1, message: Message(body: [1]), isSuccess: false))
    }
    #expect(changes.allSatisfy { $0 == nil })
    let equal = Pause(
      throttle.recordResult(
        taskNumber: 10, isFirstAttempt: true, message: Message(body: [1]), isSuccess: false))
    #expect(equal == Pause(failures: 2, delay: .seconds(100)))
  }
}
