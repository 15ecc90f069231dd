import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// The notices and requeues of old tasks, with simulated work in which a dot takes a day.
@Suite(.units) struct TaskAgeMonitorTests {
  private func makeWorker(on version: BrokerVersion?, obeys: Bool = false) -> WorkerFixture {
    let worker = WorkerFixture {
      $0.timePerDot = .seconds(86_400)
      $0.obeysConsumerTimeout = obeys
    }
    worker.sourceBroker.select(address: nil, version: version)
    return worker
  }

  private func notices(of worker: WorkerFixture) -> [String] {
    worker.events.compactMap {
      switch $0 {
      case .longTask: "long"
      case .nearConsumerTimeout: "near the limit"
      default: nil
      }
    }
  }

  @Test(arguments: [(false, "long"), (true, "near the limit")])
  func `a running task gets one notice after 25 minutes`(obeys: Bool, notice: String) {
    let worker = makeWorker(on: BrokerVersion(major: 3, minor: 13), obeys: obeys)
    worker.deliver("a.")
    worker.runTurn()
    worker.runTurn(after: .seconds(1470))
    #expect(notices(of: worker) == [])
    worker.runTurn(after: .seconds(30))
    #expect(notices(of: worker) == [notice])
    worker.runTurn(after: .seconds(3600))
    #expect(notices(of: worker) == [notice])
  }

  @Test func `the notice also comes on RabbitMQ 4.3, whose limit is far away`() {
    let worker = makeWorker(on: BrokerVersion(major: 4, minor: 3))
    worker.sourceBroker.recordRequestedTimeout()
    worker.deliver("a.")
    worker.runTurn()
    worker.runTurn(after: .seconds(1500))
    #expect(notices(of: worker) == ["long"])
  }

  @Test func `a task with --timeout gets no notice`() {
    var command = Command.Options()
    command.timeout = .seconds(7200)
    let worker = WorkerFixture { $0.command = command }
    worker.deliver("a")
    for task in worker.tasks.all(.prefetched) { worker.tasks.move(task, to: .running) }
    worker.advanceTime(by: .seconds(3600))
    worker.ageMonitor.checkIfDue()
    #expect(notices(of: worker) == [])
  }

  @Test(arguments: [
    (BrokerVersion(major: 4, minor: 2), false, 1), (BrokerVersion(major: 4, minor: 2), true, 0),
    (nil, false, 0),
  ])
  func `a task that waits for its copy is requeued only if it can time out`(
    version: BrokerVersion?, obeys: Bool, remainingCount: Int
  ) {
    let worker = makeWorker(on: version, obeys: obeys)
    worker.deliver("a.")
    worker.runTurn()
    worker.scheduler.cancel(worker.tasks.all(.running))
    #expect(worker.tasks.publishingCount == 1)
    worker.runTurn(after: .seconds(1750))
    #expect(worker.tasks.publishingCount == remainingCount)
  }
}
