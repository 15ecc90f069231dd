import AMQP
import TestSupport
import Testing

@testable import WorkQueue
@testable import workq

@Suite(.units) struct WorkerProgressLineTests {
  private func state(
    done: Int = 0, parked: Int = 0, scheduled: Int = 0, running: Int = 0, waiting: Int? = nil,
    seconds: Int = 0, isConnected: Bool = true
  ) -> WorkerState {
    var counts = TaskCounts()
    counts[.done] = done
    counts[.parked] = parked
    counts.scheduledRetryCount = scheduled
    return WorkerState(
      brokerAddress: isConnected ? .localDefault : nil, runningCount: running, prefetchedCount: 0,
      readyCount: waiting, counts: counts, uptime: .seconds(seconds))
  }

  @Test func `the live line shows counts, rate and remaining time as far as they are known`() {
    let line = WorkerProgressLine(drains: true)
    #expect(line.sampleAndFormat(state(running: 2), columns: 80) == "0 done, 2 running")
    #expect(
      line.sampleAndFormat(state(running: 2, waiting: 3242), columns: 80)
        == "0 done, 2 running, 3,242 waiting")
    let later = state(done: 1240, parked: 3, scheduled: 2, running: 4, waiting: 2000, seconds: 10)
    #expect(
      line.sampleAndFormat(later, columns: 80)
        == "1,240 done, 3 failed, 2 to retry, 4 running, 2,000 waiting, 124/s, 17 s left")
    #expect(
      line.sampleAndFormat(state(isConnected: false), columns: 80) == "not connected, 0 done, 0 running")
  }

  /// The queue shrinks by 400 tasks while this worker does 100, as if other workers did the other 300.
  @Test func `the remaining time follows from how fast the queue shrinks`() {
    let line = WorkerProgressLine(drains: true)
    line.recordSample(state(waiting: 1000))
    let later = state(done: 100, waiting: 600, seconds: 10)
    #expect(line.sampleAndFormat(later, columns: 80) == "100 done, 0 running, 600 waiting, 10/s, 15 s left")
    let growing = state(done: 200, waiting: 2000, seconds: 20)
    #expect(line.sampleAndFormat(growing, columns: 80) == "200 done, 0 running, 2,000 waiting, 10/s")
    var last = state(done: 200, scheduled: 1, waiting: 0, seconds: 21)
    last.timeUntilNextRetry = .seconds(9)
    #expect(line.sampleAndFormat(last, columns: 80).hasSuffix(" 0 waiting, next retry in 9 s"))
  }

  @Test func `the live line computes the rate over the last 10 s`() {
    let line = WorkerProgressLine(drains: false)
    for second in 0...30 { line.recordSample(state(done: second * 100, seconds: second)) }
    #expect(
      line.sampleAndFormat(state(done: 3000, seconds: 35), columns: 80) == "3,000 done, 0 running, 50/s")
  }

  @Test(arguments: [
    (80, "1,240 done, 3 failed, 2 to retry, 4 running, 20,000 waiting, 124/s, 3 min left"),
    (79, "1,240 done, 3 failed, 2 to retry, 4 running, 20,000 waiting, 124/s, 3 min left"),
    (78, "1,240 done, 3 failed, 2 to retry, 20,000 waiting, 124/s, 3 min left"),
    (50, "1,240 done, 3 failed, 20,000 waiting, 3 min left"),
    (20, "1,240 done"),
    (11, "1,240 done"), (10, "1,240 don"), (1, ""),
  ])
  func `the live line omits values that do not fit and keeps a column free`(columns: Int, text: String) {
    let line = WorkerProgressLine(drains: true)
    line.recordSample(state(waiting: 21_244))
    let later = state(done: 1240, parked: 3, scheduled: 2, running: 4, waiting: 20_000, seconds: 10)
    let shown = line.sampleAndFormat(later, columns: columns)
    #expect(shown.count < columns)
    #expect(shown == text)
  }
}

extension WorkerProgressLine {
  /// Records a state and returns its line, as the `progress` event does.
  fileprivate func sampleAndFormat(_ state: WorkerState, columns: Int) -> String {
    recordSample(state)
    return text(for: state, columns: columns)
  }
}
