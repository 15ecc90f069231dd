import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests a worker without a directory for crash markers, where every redelivered task is suspicious.
@Suite(.units) struct PoisonDetectorTests {
  private static let unmarked = DeliveryHistory(headers: nil, isRedelivered: true)
  private let queue = TaskQueue("q")
  private var unmarked: HeldTask { HeldTask(Delivery(isRedelivered: true), from: queue, at: .now) }

  private static let marked = DeliveryHistory(headers: [TaskHeaders.starts: .int64(1)], isRedelivered: true)

  private func suspects(jobs: Int = 1) -> PoisonDetector {
    var options = Worker.Options()
    options.concurrency = jobs
    return PoisonDetector(options: options, timer: LoopTimer())
  }

  @Test func `records the starts of as many redelivered tasks as a worker runs at a time`() {
    var suspects = suspects(jobs: 3)
    var starts: [Int] = []
    for running in 0..<3 where suspects.screen(unmarked, runningCount: 0) == .mayBePoison {
      _ = running
      starts.append(suspects.recordStart(of: Self.unmarked, runningCount: 0))
    }
    let isFourth = suspects.screen(unmarked, runningCount: 0) == .mayBePoison
    #expect(starts == [1, 1, 1])
    #expect(!isFourth, "the others pass")
  }

  @Test func `counts one redelivered task with a recorded start in each second`() {
    var suspects = suspects(jobs: 3)
    let starts = [
      suspects.recordStart(of: Self.marked, runningCount: 0),
      suspects.recordStart(of: Self.marked, runningCount: 0),
    ]
    #expect(starts == [2, 1])
  }
}
