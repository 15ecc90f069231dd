import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests a consumer against a broker that responds when the test says so.
@Suite(.units) final class ConsumerTests {
  /// Counts the requests of the client, and can hold back the response to a `queue.declare`.
  private final class Script: @unchecked Sendable {
    private let lock = NSLock()
    private var client: FakeBroker.Client?
    /// The channels of the last `basic.consume` and of the last `queue.declare`.
    private var tasks = UInt16(1)
    private var questions = UInt16(2)
    private var asked = 0
    private(set) var isAnswering = true
    private var consumers = 0
    private var acked: [UInt64] = []

    var counts: (questions: Int, consumers: Int) { lock.withLock { (asked, consumers) } }
    var acks: [UInt64] { lock.withLock { acked } }

    func serve(_ client: FakeBroker.Client) {
      lock.withLock { self.client = client }
      while let frame = client.read() {
        lock.withLock {
          switch frame.method {
          case [20, 10]: client.send(frame.channel, [20, 11], long(""))
          case [50, 10]:
            questions = frame.channel
            asked += 1
            if isAnswering { client.send(questions, [50, 11], text("q") + number(UInt64(0))) }
          case [50, 40]: client.send(frame.channel, [50, 41], number(UInt32(0)))
          case [60, 10]: client.send(frame.channel, [60, 11])
          case [60, 20]:
            tasks = frame.channel
            consumers += 1
            client.send(tasks, [60, 21], text("c\(consumers)"))
          case [60, 30]:
            let tag = frame.payload[4...5 + Int(frame.payload[4]) - 1]
            client.send(tasks, [60, 31], Array(tag))
          case [60, 80]: acked.append(frame.payload[4..<12].reduce(0) { $0 << 8 + UInt64($1) })
          default: break
          }
        }
      }
    }

    func hold() { lock.withLock { isAnswering = false } }

    /// Responds to the request that was held back, and to all later ones.
    func answer() {
      lock.withLock {
        isAnswering = true
        client?.send(questions, [50, 11], text("q") + number(UInt64(0)))
      }
    }

    /// Refuses the request that was held back, as for a queue that has crashed.
    func refuse() {
      lock.withLock {
        isAnswering = true
        let reason = "NOT_FOUND - queue 'q' in vhost '/' has crashed and failed to restart"
        client?.send(questions, [20, 40], number(UInt16(404)) + text(reason) + number(UInt32(0)))
      }
    }

    func deliver(_ tag: UInt64) {
      lock.withLock {
        client?.send(tasks, [60, 60], text("c1") + number(tag) + [0] + text("") + text("q"))
        client?.send(tasks, type: 2, number(UInt32(60 << 16)) + number(UInt64(1)) + number(UInt16(0)))
        client?.send(tasks, type: 3, [0x78])
      }
    }

    func closeChannel() {
      lock.withLock {
        let reason = text("PRECONDITION_FAILED - no")
        client?.send(tasks, [20, 40], number(UInt16(406)) + reason + number(UInt32(0)))
      }
    }
  }

  private let script = Script()
  private let broker: FakeBroker
  private let worker: WorkerFixture
  private let consumer: Consumer

  private var closedChannelCount: Int {
    worker.events.count { if case .channelClosed = $0 { true } else { false } }
  }

  init() throws {
    let script = script
    broker = try FakeBroker { script.serve($0) }
    worker = WorkerFixture(at: broker.address, time: nil)
    consumer = Consumer(
      queue: worker.queues[0], environment: worker.environment, tasks: worker.tasks,
      shutdown: worker.shutdown,
      gates: worker.gates, sourceBroker: worker.sourceBroker, registryWriter: worker.registryWriter)
  }

  deinit { broker.stop() }

  /// Runs the worker's loop until a condition holds.
  @discardableResult
  private func turn(
    wantsTasks: Bool = true, until isDone: (Consumer, [Consumer.Event]) -> Bool
  ) throws -> [Consumer.Event] {
    var events: [Consumer.Event] = []
    let end = Date(timeIntervalSinceNow: 60)
    while !isDone(consumer, events) {
      try #require(Date() < end)
      worker.timer.beginTurn()
      while let event = try consumer.nextEvent(mayConnect: true) {
        if case .delivered(let task) = event {
          worker.tasks.add(HeldTask(task, from: consumer.queue, at: .now))
        }
        events.append(event)
      }
      try consumer.reconcile(demand: wantsTasks ? .upTo(1) : .nothing, lastConfirmTime: .past)
      consumer.flushAllAcks()
      var loop = EventLoop()
      loop.watch(consumer.connection)
      loop.wait(until: .after(.milliseconds(5)))
    }
    return events
  }

  @Test func `sends one passive declare until the response`() throws {
    try turn { consumer, _ in consumer.isSubscribed }
    script.hold()
    let before = script.counts.questions
    for _ in 1...3 { consumer.requestStatus() }
    try turn { [script] _, _ in script.counts.questions == before + 1 }
    script.answer()
    try turn { consumer, _ in !consumer.isStatusPending }
    #expect(consumer.status?.readyCount == 0)
    #expect(script.counts.questions == before + 1)
  }

  @Test func `repeats a passive declare that has failed`() throws {
    try turn { consumer, _ in consumer.isSubscribed }
    script.hold()
    let before = script.counts.questions
    consumer.requestStatus()
    try turn { [script] _, _ in script.counts.questions == before + 1 }
    script.refuse()
    try turn { consumer, _ in !consumer.isStatusPending }
    consumer.requestStatus()
    try turn { [script] consumer, _ in !consumer.isStatusPending && script.counts.questions == before + 2 }
    #expect(consumer.isSubscribed)
  }

  @Test func `ignores what arrives on a channel that the broker has closed`() throws {
    try turn { consumer, _ in consumer.isSubscribed }
    for tag in 1...3 as ClosedRange<UInt64> {
      script.closeChannel()
      script.deliver(tag)
    }
    let events = try turn { [script] consumer, _ in consumer.isSubscribed && script.counts.consumers == 2 }
    #expect(events.count == 1, "the end of the session: \(events)")
    #expect(closedChannelCount == 1)
  }

  @Test func `begins one consumer when the channel closes while it looks for the queue`() throws {
    try turn { consumer, _ in consumer.isSubscribed }
    script.hold()
    script.closeChannel()
    try turn { [script] _, _ in closedChannelCount == 1 && script.counts.questions == 2 }
    script.closeChannel()
    script.answer()
    try turn { [script] consumer, _ in consumer.isSubscribed && script.counts.consumers == 2 }
    #expect(script.counts.questions == 2)
  }

  @Test func `a new session asks for another pass, which schedules the end of its wait for redeliveries`()
    throws
  {
    try turn { consumer, _ in consumer.isSubscribed }
    script.closeChannel()
    try waitUntil("the session ends") {
      if case .sessionEnded = try consumer.nextEvent(mayConnect: true) { true } else { false }
    }
    // A deadline that has passed since the last pass would ask for another pass, too.
    _ = worker.timer.finishPass()
    worker.timer.beginPass()
    try consumer.reconcile(demand: .upTo(1), lastConfirmTime: .past)
    #expect(worker.timer.finishPass())
  }

  @Test func `keeps its tasks while it consumes none`() throws {
    try turn { consumer, _ in consumer.isSubscribed }
    script.deliver(1)
    try turn { _, events in !events.isEmpty }
    try turn(wantsTasks: false) { consumer, _ in consumer.isUnsubscribed }
    let task = try #require(worker.tasks.nextToStart())
    #expect(task.ackState == .unacked)
    worker.tasks.settle(task, as: .ack)
    try turn { [script] _, _ in script.acks == [1] }
  }

  @Test func `cancels at once in a shutdown when only an unpublishable task is left`() throws {
    try turn { consumer, _ in consumer.isSubscribed }
    script.deliver(1)
    try turn { _, events in !events.isEmpty }
    worker.tasks.move(try #require(worker.tasks.nextToStart()), to: .unpublishable)
    worker.shutdown.begin(.signal(15))
    try consumer.reconcile(demand: .nothing, lastConfirmTime: .past)
    #expect(!consumer.isSubscribed)
  }

  /// A clean-up job may delete the control queue each night.
  @Test func `receives requests again however often the queue for them was deleted`() throws {
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(frame.channel, [20, 11], long("")) }
        if frame.method == [20, 40] { client.send(frame.channel, [20, 41]) }
        if frame.method == [60, 20] { client.send(frame.channel, [60, 30], text("requests") + [0]) }
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    for _ in 1...20 {
      try connection.listen(on: "q.worker.1")
      try waitUntil("the listener is closed") {
        try connection.nextEvent(within: .zero) == .listenerClosed(nil)
      }
    }
  }
}
