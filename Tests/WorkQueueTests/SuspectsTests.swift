import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tasks that may kill their workers, in a worker that can leave no traces: every returned task is suspicious there.
@Suite(.units) struct SuspectsTests {
  private static let unmarked = DeliveryHistory(nil, isRedelivered: true)
  private let queue = TaskQueue("q")
  private var unmarked: Job { Job(Delivery(isRedelivered: true), from: queue, at: .now) }

  private static let marked = DeliveryHistory([TaskHeaders.starts: .int64(1)], isRedelivered: true)

  private func suspects(jobs: Int = 1) -> Suspects {
    var options = Worker.Options()
    options.jobs = jobs
    return Suspects(options, clock: LoopTimer())
  }

  @Test func `records the starts of as many returned tasks as a worker runs at a time`() {
    var suspects = suspects(jobs: 3)
    var starts: [Int] = []
    for running in 0..<3 where suspects.screen(unmarked, running: 0) == .mayBePoison {
      _ = running
      starts.append(suspects.recordStart(of: Self.unmarked, running: 0))
    }
    let isFourth = suspects.screen(unmarked, running: 0) == .mayBePoison
    #expect(starts == [1, 1, 1])
    #expect(!isFourth, "the others pass")
  }

  @Test func `counts one task in a second that comes back with its record`() {
    var suspects = suspects(jobs: 3)
    let starts = [
      suspects.recordStart(of: Self.marked, running: 0), suspects.recordStart(of: Self.marked, running: 0),
    ]
    #expect(starts == [2, 1])
  }
}
