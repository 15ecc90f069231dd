import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ShutdownTests {
  private static let failure = StopReason.failure(
    AMQPError(.accessRefused, operation: "publish", detail: "no"))

  @Test(
    arguments: [
      ([.limitReached, .limitReached], .limitReached, 1), ([.limitReached, .signal(15)], .signal(15), 2),
      ([.signal(15), .limitReached], .signal(15), 1),
      ([.signal(2), .signal(15)], .signal(2), 1), ([.limitReached, failure, .signal(15)], failure, 2),
      ([.signal(15), failure], failure, 1),
    ] as [([StopReason], StopReason, Int)])
  func `keeps the most severe reason, and reports the first reason and the first signal`(
    reasons: [StopReason], reason: StopReason, news: Int
  ) {
    let stop = Shutdown(gracePeriod: nil, timer: LoopTimer())
    var told = 0
    for reason in reasons {
      stop.begin(reason)
      if stop.takeUnhandledReason() != nil { told += 1 }
    }
    #expect(stop.reason == reason)
    #expect(told == news)
  }

  @Test func `the grace period ends once after a signal, and never after a bound`() {
    let clock = LoopTimer()
    let bound = Shutdown(gracePeriod: .zero, timer: clock)
    let signal = Shutdown(gracePeriod: .zero, timer: clock)
    bound.begin(.limitReached)
    signal.begin(.signal(15))
    clock.beginTurn()
    #expect(!bound.isGracePeriodOver)
    #expect(signal.isGracePeriodOver)
    signal.endGracePeriod()
    #expect(!signal.isGracePeriodOver)
  }

  @Test func `waits 30 s for confirms at a limit, and 5 s more after a signal`() {
    let worker = WorkerFixture()
    worker.shutdown.begin(.limitReached)
    worker.shutdown.beginWait(for: .confirms)
    worker.advanceTime(by: .seconds(29))
    #expect(!worker.shutdown.hasTimedOut(.confirms))
    worker.shutdown.begin(.signal(15))
    worker.shutdown.beginWait(for: .confirms)
    worker.advanceTime(by: .seconds(4))
    #expect(!worker.shutdown.hasTimedOut(.confirms))
    worker.advanceTime(by: .seconds(1))
    #expect(worker.shutdown.hasTimedOut(.confirms))
    #expect(!worker.shutdown.hasTimedOut(.cancelOk), "this wait has not begun")
  }
}
