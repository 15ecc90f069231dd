import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct ExitMonitorTests {
  /// The monitor of a worker that is subscribed to one queue.
  private final class Scene {
    let worker: WorkerFixture
    let consumer: FakeConsumer
    let monitor: ExitMonitor<FakeConsumer>
    let counter = FakeFamilyCounter()
    var retries = RetryCalendar()
    var requeueDeadline = Instant.past

    convenience init(_ setLimits: (inout RunLimits) -> Void) {
      self.init(worker: WorkerFixture { setLimits(&$0.limits) })
    }

    init(worker: WorkerFixture) {
      self.worker = worker
      consumer = FakeConsumer(worker.queues[0])
      consumer.isSubscribed = true
      monitor = ExitMonitor(
        consumers: [consumer], counter: counter, limits: worker.environment.options.limits,
        tasks: worker.tasks,
        gates: worker.gates, timer: worker.timer, report: { _ in })
      evaluate()
    }

    @discardableResult
    func evaluate(after duration: Duration = .zero) -> ExitMonitor<FakeConsumer>.Verdict {
      worker.runTurn(after: duration)
      return monitor.evaluate(retries: retries, requeueDeadline: requeueDeadline)
    }

    /// Waits for the next passive declare, responds to it, and returns the verdict on that response.
    @discardableResult
    func count(ready: UInt32, consumers: UInt32 = 1) throws -> ExitMonitor<FakeConsumer>.Verdict {
      evaluate(after: .milliseconds(250))
      try #require(consumer.isDeclarePending)
      consumer.respond(ready: ready, consumers: consumers)
      return settle()
    }

    /// Applies as many passes as a drain needs to go from one phase through the next.
    @discardableResult
    func settle(after duration: Duration = .zero) -> ExitMonitor<FakeConsumer>.Verdict {
      var verdict = evaluate(after: duration)
      for _ in 1...2 where verdict == .keepRunning { verdict = evaluate() }
      return verdict
    }

    /// Takes both steps of a drain whose search finds a retry queue, and returns the verdict after the first recount.
    @discardableResult
    func reachRetryCheck(finding snapshot: FamilySnapshot) throws -> ExitMonitor<FakeConsumer>.Verdict {
      counter.result = .counted([snapshot])
      try count(ready: 0)
      consumer.isSubscribed = false
      #expect(counter.recounts.isEmpty, "the drain would count its own consumer")
      return try count(ready: 0, consumers: 0)
    }
  }

  @Test func `a drain ends only at a second count of zero, after the subscription was cancelled`() throws {
    let scene = Scene { $0.drains = true }
    try expect(scene.count(ready: 0), equals: .keepRunning)
    #expect(!scene.monitor.wantsTasks)
    scene.evaluate(after: .seconds(1))
    #expect(!scene.consumer.isStatusPending, "deliveries may arrive until basic.cancel-ok")
    scene.consumer.isSubscribed = false
    try expect(scene.count(ready: 0, consumers: 0), equals: .ended(.emptyQueues))
  }

  @Test(arguments: [.milliseconds(600), .seconds(2), .seconds(10)] as [Duration])
  func `a drain ends before a retry that is almost due`(delay: Duration) throws {
    let scene = Scene { $0.drains = true }
    scene.retries.add(Message(body: []), of: "q", after: delay, from: scene.worker.timer.turnTime)
    try scene.count(ready: 0)
    scene.consumer.isSubscribed = false
    try expect(scene.count(ready: 0, consumers: 0), equals: .ended(.emptyQueues))
  }

  @Test func `a drain waits for a retry that is due, but has not arrived yet`() throws {
    let scene = Scene { $0.drains = true }
    scene.retries.add(
      Message(body: []), of: "q", after: .milliseconds(400), from: scene.worker.timer.turnTime)
    try scene.count(ready: 0)
    scene.consumer.isSubscribed = false
    scene.evaluate()
    scene.consumer.respond(ready: 0, consumers: 0)
    #expect(scene.evaluate(after: .milliseconds(200)) == .keepRunning)
    #expect(scene.monitor.wantsTasks)
  }

  @Test func `a drain stays subscribed while a reader has the lock, beyond its idle timeout`() throws {
    let scene = Scene { limits in
      limits.drains = true
      limits.idleTimeout = .seconds(5)
    }
    scene.counter.result = .awaitingReader
    try scene.count(ready: 0)
    #expect(scene.evaluate(after: .seconds(20)) == .keepRunning)
    #expect(scene.monitor.wantsTasks)
    scene.counter.result = .counted([])
    #expect(scene.settle() == .keepRunning)
    #expect(!scene.monitor.wantsTasks)
  }

  @Test func `a delivery ends the search for readers`() throws {
    let scene = Scene { $0.drains = true }
    scene.counter.result = .awaitingReader
    try scene.count(ready: 0)
    scene.worker.deliver("no dots")
    scene.evaluate()
    #expect(!scene.counter.isCounting)
  }

  @Test func `a drain ends when a reader has outlasted the search`() throws {
    let scene = Scene { $0.drains = true }
    scene.counter.result = .timedOut(.reader(queue: "q"))
    try expect(scene.count(ready: 0), equals: .countTimedOut(.reader(queue: "q")))
  }

  @Test func `a drain looks for readers again after its second count has found a task`() throws {
    let scene = Scene { $0.drains = true }
    try scene.count(ready: 0)
    scene.consumer.isSubscribed = false
    try scene.count(ready: 1)
    scene.consumer.isSubscribed = true
    try scene.count(ready: 0)
    #expect(scene.counter.searchCount == 2)
  }

  @Test func `a drain counts the retries of other runs without a consumer, and beyond its idle timeout`()
    throws
  {
    let scene = Scene { limits in
      limits.drains = true
      limits.idleTimeout = .seconds(1)
    }
    try expect(scene.reachRetryCheck(finding: FamilySnapshot(retries: 2)), equals: .keepRunning)
    #expect(!scene.monitor.wantsTasks)
    #expect(scene.settle(after: .seconds(5)) == .ended(.emptyQueues))
    #expect(
      scene.monitor.drain.countedRetries == [CountedRetries(queue: "q", count: 2, hasOtherConsumer: false)])
  }

  @Test func `a drain with a retry of its own does not count those of other runs`() throws {
    let scene = Scene { $0.drains = true }
    scene.retries.add(Message(body: []), of: "q", after: .seconds(60), from: scene.worker.timer.turnTime)
    try expect(scene.reachRetryCheck(finding: FamilySnapshot(retries: 2)), equals: .ended(.emptyQueues))
    #expect(scene.counter.recounts.isEmpty)
  }

  @Test func `a drain consumes while it waits for the retries of other runs, and then searches anew`() throws
  {
    let scene = Scene { limits in
      limits.drains = true
      limits.waitsForRetries = true
    }
    try scene.reachRetryCheck(finding: FamilySnapshot(retries: 1, consumers: 2))
    scene.counter.result = .counted([FamilySnapshot(retries: 1)])
    for _ in 1...2 { #expect(scene.settle(after: .seconds(1)) == .keepRunning) }
    #expect(scene.monitor.wantsTasks)
    scene.consumer.isSubscribed = true
    scene.counter.result = .counted([FamilySnapshot(retries: 0, consumers: 1)])
    #expect(scene.evaluate(after: .seconds(2)) == .keepRunning)
    #expect(scene.monitor.drain.countedRetries.isEmpty)
    try scene.count(ready: 0)
    #expect(scene.counter.searchCount == 2)
  }

  @Test func `a drain subscribes again when the second count finds a task`() throws {
    let scene = Scene { $0.drains = true }
    try scene.count(ready: 0)
    scene.consumer.isSubscribed = false
    try expect(scene.count(ready: 1), equals: .keepRunning)
    #expect(scene.monitor.wantsTasks)
  }

  @Test func `a task that arrives and finishes between the two counts starts the drain again`() throws {
    let scene = Scene { $0.drains = true }
    try scene.count(ready: 0)
    scene.worker.deliver("no dots")
    scene.evaluate()
    #expect(scene.worker.tasks.isIdle)
    #expect(scene.monitor.wantsTasks)
  }

  @Test func `a count of zero without the worker's own consumer is doubted 40 times`() throws {
    let scene = Scene { $0.drains = true }
    for _ in 1...40 { try scene.count(ready: 0, consumers: 0) }
    #expect(scene.monitor.wantsTasks)
    try scene.count(ready: 0, consumers: 0)
    #expect(!scene.monitor.wantsTasks)
  }

  @Test func `a count of zero is doubted while a requeued task may be missing from it`() throws {
    let scene = Scene { $0.drains = true }
    scene.requeueDeadline = scene.worker.timer.turnTime + .milliseconds(400)
    try scene.count(ready: 0)
    #expect(scene.monitor.wantsTasks)
    try scene.count(ready: 0)
    #expect(!scene.monitor.wantsTasks)
  }

  /// Returns a drain that has cancelled its subscription, because a failure has begun a pause of `--pause-after`.
  private func makeThrottledDrain() -> Scene {
    let worker = WorkerFixture { options in
      options.limits.drains = true
      options.failuresBeforePause = 1
    }
    _ = worker.throttle.recordResult(
      taskNumber: 1, isFirstAttempt: true, message: Message(body: []), isSuccess: false)
    let scene = Scene(worker: worker)
    scene.consumer.isSubscribed = false
    return scene
  }

  /// A quorum queue counts the cancelled consumer until it has applied the nacks.
  @Test(arguments: [0, 59_998] as [UInt32], [0, 1] as [UInt32])
  func `a throttled drain verifies a count of zero with a get, and then counts again`(
    readyCount: UInt32, consumerCount: UInt32
  )
    throws
  {
    let scene = makeThrottledDrain()
    try expect(scene.count(ready: 0, consumers: consumerCount), equals: .keepRunning)
    #expect(scene.consumer.isGetPending)
    #expect(scene.evaluate(after: .seconds(1)) == .keepRunning)
    #expect(!scene.consumer.isDeclarePending, "the queue may still be busy")
    scene.consumer.isGetPending = false
    try expect(
      scene.count(ready: readyCount, consumers: 0),
      equals: readyCount == 0 ? .ended(.emptyQueues) : .keepRunning)
  }

  @Test(arguments: [true, false])
  func `a drain waits for a scheduled retry only if it was asked to`(waitsForRetries: Bool) {
    let scene = Scene { limits in
      limits.drains = true
      limits.waitsForRetries = waitsForRetries
    }
    scene.retries.add(Message(body: []), of: "q", after: .seconds(60), from: scene.worker.timer.turnTime)
    scene.evaluate(after: .seconds(59))
    #expect(scene.consumer.isStatusPending == !waitsForRetries)
  }

  // MARK: A drain that is alone

  /// Returns a drain that has a first zero, but counts a further consumer since it has lost its connection.
  private func makeDrainBesideOldConnection(idleTimeout: Duration? = nil) throws -> Scene {
    let scene = Scene { limits in
      limits.drains = true
      limits.idleTimeout = idleTimeout
    }
    scene.consumer.queue.census.recordDisconnect(mayNotHaveNoticed: true)
    try scene.count(ready: 0, consumers: 2)
    return scene
  }

  @Test func `a drain consumes while it waits for its old connection, and gives up after three minutes`()
    throws
  {
    let scene = try makeDrainBesideOldConnection()
    #expect(scene.evaluate(after: .seconds(179)) == .keepRunning)
    #expect(scene.monitor.wantsTasks)
    #expect(scene.evaluate(after: .seconds(1)) == .countTimedOut(.oldConnection(queue: "q")))
  }

  @Test func `a trickle of tasks does not prolong the wait for an old connection`() throws {
    let scene = try makeDrainBesideOldConnection()
    scene.evaluate(after: .seconds(170))
    scene.worker.deliver("no dots")
    scene.evaluate()
    scene.consumer.queue.pendingAcks = AckBuffer()
    try expect(scene.count(ready: 0, consumers: 2), equals: .keepRunning)
    #expect(scene.evaluate(after: .seconds(10)) == .countTimedOut(.oldConnection(queue: "q")))
  }

  @Test func `a drain counts anew when its old connection is gone`() throws {
    let scene = try makeDrainBesideOldConnection()
    scene.consumer.queue.census = ConsumerCensus()
    scene.evaluate()
    try scene.count(ready: 0)
    #expect(scene.counter.searchCount == 1)
  }

  @Test func `the idle timeout ends the wait for an old connection`() throws {
    try expect(
      makeDrainBesideOldConnection(idleTimeout: .seconds(5)).evaluate(after: .seconds(5)),
      equals: .ended(.idleTimeout))
  }

  @Test(arguments: [true, false])
  func `only a drain that has been alone waits seven minutes for its overdue retry`(hasBeenAlone: Bool) throws
  {
    let scene = Scene { limits in
      limits.drains = true
      limits.waitsForRetries = true
    }
    scene.consumer.queue.census.record(
      Queue.Status(name: "q", readyCount: 0, consumerCount: hasBeenAlone ? 1 : 2), ownConsumers: 1...1)
    scene.retries.add(Message(body: []), of: "q", after: .seconds(-60), from: scene.worker.timer.turnTime)
    try scene.count(ready: 0)
    #expect(scene.monitor.wantsTasks == hasBeenAlone)
    guard hasBeenAlone else { return }
    #expect(scene.evaluate(after: .seconds(419)) == .keepRunning)
    #expect(scene.evaluate(after: .seconds(1)) == .ended(.emptyQueues))
  }

  @Test func `a drain that gets no second connection counts offline, and returns for a task`() throws {
    let scene = Scene { $0.drains = true }
    scene.counter.result = .refusedConnection
    try scene.count(ready: 0)
    #expect(!scene.monitor.drain.isOffline, "deliveries may arrive until basic.cancel-ok")
    scene.consumer.isSubscribed = false
    scene.counter.result = .pending
    try scene.count(ready: 0, consumers: 0)
    scene.consumer.isConnected = false
    #expect(scene.settle() == .keepRunning)
    #expect(scene.monitor.drain.isOffline)
    #expect(scene.counter.searchCount == 2)
    scene.counter.result = .counted([FamilySnapshot(retries: 0, ready: 1)])
    #expect(scene.settle() == .keepRunning)
    #expect(!scene.monitor.drain.isOffline)
  }

  // MARK: Other limits

  @Test func `the idle timeout starts again with each task, and does not run without a connection`() {
    let scene = Scene { $0.idleTimeout = .seconds(10) }
    scene.evaluate(after: .seconds(9))
    scene.worker.deliver("no dots")
    scene.evaluate()
    #expect(scene.evaluate(after: .seconds(9)) == .keepRunning)
    scene.consumer.isConnected = false
    #expect(scene.evaluate(after: .seconds(60)) == .keepRunning)
    scene.consumer.isConnected = true
    scene.evaluate()
    #expect(scene.worker.timer.nextWakeUp == scene.worker.timer.turnTime + .seconds(10))
    #expect(scene.evaluate(after: .seconds(10)) == .ended(.idleTimeout))
  }

  @Test func `the maximum time ends a run even while a task is running`() {
    let scene = Scene { $0.maxTime = .seconds(2) }
    scene.worker.deliver("long.....")
    #expect(scene.evaluate(after: .seconds(1)) == .keepRunning)
    #expect(scene.evaluate(after: .seconds(1)) == .ended(.timeUp))
  }

  @Test func `a drain gives up after 30 s in which only an unconfirmed copy is left`() {
    let scene = Scene { $0.drains = true }
    scene.worker.deliver("a.")
    scene.worker.scheduler.cancel(scene.worker.tasks.all(.prefetched))
    scene.evaluate()
    #expect(scene.evaluate(after: .seconds(29)) == .keepRunning)
    #expect(scene.evaluate(after: .seconds(1)) == .publishesTimedOut)
  }
}
