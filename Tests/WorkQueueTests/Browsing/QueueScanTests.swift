import Foundation
import Synchronization
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueScanTests {
  /// RabbitMQ reports a quorum queue without a leader as empty after 250 ms, so a slow response with no tasks is
  /// normally checked again.
  @Test func `an empty queue on a distant broker is declared passively only once`() throws {
    final class Counter: Sendable { let count = Atomic(0) }
    let declares = Counter()
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(frame.channel, [20, 11], long("")) }
        guard frame.method == [50, 10] else { continue }
        usleep(300_000)
        declares.count.add(1, ordering: .sequentiallyConsistent)
        client.send(frame.channel, [50, 11], text("q") + number(UInt64(0)))
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    for roundTrip in [Duration.seconds(60), .zero] {
      connection.roundTripTime = roundTrip
      let before = declares.count.load(ordering: .sequentiallyConsistent)
      _ = try connection.status(ofQueue: "q", retryTimeout: .seconds(2))
      let count = declares.count.load(ordering: .sequentiallyConsistent) - before
      #expect((count == 1) == (roundTrip > .zero))
    }
  }

  /// A classic queue responds to nothing while it requeues the tasks of a large scan.
  @Test func `a scan waits for a queue that is busy for long`() throws {
    let broker = try FakeBroker { client in
      var declareChannels: [UInt16] = []
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [50, 10]: declareChannels.append(frame.channel)
        default: break
        }
        guard declareChannels.count == 2 else { continue }
        for channel in declareChannels {
          client.send(channel, [50, 11], text("q") + number(UInt64(7) << 32))
        }
        declareChannels = []
      }
    }
    defer { broker.stop() }
    var options = Connection.Options()
    options.rpcTimeout = .seconds(2)
    var scan = QueueScan(
      queue: "q", readyCount: 0, on: try Connection.open(to: broker.address, options: options))
    let count = try scan.refreshExpectedCount()
    #expect(count == 7)
  }

  /// With one passive declare at a time, `workq status` would take ten seconds on a distant broker.
  @Test func `many passive declares run in parallel, and another request waits for them`() throws {
    let queues = (1...20).map { "q\($0)" }
    let batchSizes = Mutex<[Int]>([])
    let broker = try FakeBroker { client in
      var pendingDeclares: [FakeBroker.Frame] = []
      var openChannels: Set<UInt16> = []
      while let frame = client.read() {
        if frame.method == [20, 10] {
          let wasClosed = openChannels.insert(frame.channel).inserted
          #expect(wasClosed)
          client.send(frame.channel, [20, 11], long(""))
        }
        if frame.method == [20, 41] { openChannels.remove(frame.channel) }
        if frame.method == [50, 10] { pendingDeclares.append(frame) }
        guard !pendingDeclares.isEmpty, !client.hasInput else { continue }
        usleep(20_000)
        if client.hasInput { continue }
        batchSizes.withLock { $0.append(pendingDeclares.count) }
        for (index, frame) in pendingDeclares.enumerated().reversed() {
          // Every third queue is missing.
          if index % 3 == 2 {
            openChannels.remove(frame.channel)
            client.send(frame.channel, [20, 40], number(UInt16(404)) + text("no") + number(UInt32(0)))
          } else {
            let name = Array(frame.payload[6...].prefix(Int(frame.payload[6]) + 1))
            client.send(frame.channel, [50, 11], name + number(UInt64(0)))
          }
        }
        pendingDeclares = []
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    let responses = try connection.declarePassive(queues: queues)
    #expect(Set(responses.keys) == Set(queues))
    for (queue, response) in responses {
      guard case .success(let status) = response else { continue }
      #expect(status.name == queue)
    }
    let firstBatchSizes = batchSizes.withLock { $0 }
    #expect(firstBatchSizes.reduce(0, +) == 20)
    #expect(firstBatchSizes.count < 8)
    for request in [QueueRequest.declarePassive("a"), .declare(Queue(name: "b")), .declarePassive("c")] {
      try connection.send(request)
    }
    for _ in 1...3 { while try connection.nextEvent(within: .seconds(10)) == nil {} }
    #expect(batchSizes.withLock { $0.dropFirst(firstBatchSizes.count) } == [1, 1, 1])
  }

  /// Without `channel.close-ok`, RabbitMQ would close the connection when the channel's number is used again.
  @Test func `a request that is refused after its timeout has its channel closed in order`() throws {
    let closeOkCount = Mutex(0)
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [20, 40]:
          client.send(frame.channel, [20, 40], number(UInt16(404)) + text("late") + number(UInt32(0)))
          client.send(frame.channel, [20, 41])
        case [20, 41]: closeOkCount.withLock { $0 += 1 }
        default: break
        }
      }
    }
    defer { broker.stop() }
    var options = Connection.Options()
    options.rpcTimeout = .milliseconds(100)
    let connection = try Connection.open(to: broker.address, options: options)
    let error = #expect(throws: AMQPError.self) { try connection.perform(.declarePassive("q")) }
    #expect(error?.kind == .timedOut)
    try waitUntil("the refusal has its reply") {
      while try connection.nextEvent(within: .milliseconds(10)) != nil {}
      return closeOkCount.withLock { $0 } == 1
    }
  }

  /// Up to RabbitMQ 4.2, a `basic.cancel` before `basic.consume-ok` crashes the channel, which leaves the moved tasks
  /// in both queues.
  @Test func `a scan ends its consumer only after the broker has begun it`() throws {
    final class Script: Sendable {
      let isStopped = DispatchSemaphore(value: 0)
      let wasEarly = Atomic(false)
    }
    let script = Script()
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [60, 20]:
          script.isStopped.wait()
          script.wasEarly.store(client.hasInput, ordering: .sequentiallyConsistent)
          client.send(frame.channel, [60, 21], text("c"))
        case [50, 10]: client.send(frame.channel, [50, 11], text("q") + number(UInt64(1)))
        case [60, 70]: client.send(frame.channel, [60, 72], text(""))
        case [60, 30]: client.send(frame.channel, [60, 31], text("c"))
        default: break
        }
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    var scan = QueueScan(queue: "q", readyCount: 0, on: connection)
    _ = try scan.receiveNext(upTo: 1)
    _ = try scan.receiveNext(upTo: 0)
    connection.flush()
    script.isStopped.signal()
    while !scan.isFinished {
      _ = try scan.receiveNext(upTo: 0)
      var loop = EventLoop()
      loop.watch(connection)
      loop.wait(until: .after(.milliseconds(50)))
    }
    let wasEarly = script.wasEarly.load(ordering: .sequentiallyConsistent)
    #expect(!wasEarly)
  }

  /// The queue has two tasks, and the first is on its way to the consumer.
  ///
  /// A `basic.get` would take the second task, so the count after the first delivery would miss it.
  @Test func `a scan that starts with a false zero counts again instead of sending a get`() throws {
    final class Script: Sendable { let checks = Mutex<[String]>([]) }
    let script = Script()
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [60, 20]: client.send(frame.channel, [60, 21], text("c"))
        case [60, 70]: script.checks.withLock { $0.append("get") }
        case [50, 10]:
          script.checks.withLock { $0.append("declare") }
          client.send(frame.channel, [50, 11], text("q") + number(UInt64(1) << 32 | 1))
        default: break
        }
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    var scan = QueueScan(queue: "q", readyCount: 0, on: connection)
    while script.checks.withLock({ $0.isEmpty }) {
      _ = try scan.receiveNext(upTo: 1)
      var loop = EventLoop()
      loop.watch(connection)
      loop.wait(until: .after(.milliseconds(50)))
    }
    let firstCheck = script.checks.withLock { $0.first }
    #expect(firstCheck == "declare")
    #expect(scan.nextDeadline != .past, "the scan waits for the delivery")
  }
}
