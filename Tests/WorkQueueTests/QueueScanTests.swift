import Foundation
import Synchronization
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueScanTests {
  /// A queue without a leader is reported to be empty after 250 ms.
  @Test func `a distant broker is asked only once about an empty queue`() throws {
    final class Looks: Sendable { let count = Atomic(0) }
    let looks = Looks()
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(frame.channel, [20, 11], long("")) }
        guard frame.method == [50, 10] else { continue }
        usleep(300_000)
        looks.count.add(1, ordering: .sequentiallyConsistent)
        client.send(frame.channel, [50, 11], text("q") + number(UInt64(0)))
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    for roundTrip in [Duration.seconds(60), .zero] {
      connection.roundTripTime = roundTrip
      let before = looks.count.load(ordering: .sequentiallyConsistent)
      _ = try connection.status(ofQueue: "q", retryTimeout: .seconds(2))
      let count = looks.count.load(ordering: .sequentiallyConsistent) - before
      #expect((count == 1) == (roundTrip > .zero))
    }
  }

  /// It takes back the tasks of a look.
  @Test func `a scan waits for a queue that is busy for long`() throws {
    let broker = try FakeBroker { client in
      var looks: [UInt16] = []
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [50, 10]: looks.append(frame.channel)
        default: break
        }
        guard looks.count == 2 else { continue }
        for channel in looks { client.send(channel, [50, 11], text("q") + number(UInt64(7) << 32)) }
        looks = []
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

  /// Otherwise a status of a distant broker takes ten seconds.
  @Test func `many queues are looked at side by side, and a change waits for them`() throws {
    let queues = (1...20).map { "q\($0)" }
    let sizes = Mutex<[Int]>([])
    let broker = try FakeBroker { client in
      var (waiting, opened) = ([FakeBroker.Frame](), Set<UInt16>())
      while let frame = client.read() {
        if frame.method == [20, 10] {
          #expect(opened.insert(frame.channel).inserted)
          client.send(frame.channel, [20, 11], long(""))
        }
        if frame.method == [20, 41] { opened.remove(frame.channel) }
        if frame.method == [50, 10] { waiting.append(frame) }
        guard !waiting.isEmpty, !client.hasInput else { continue }
        usleep(20_000)
        if client.hasInput { continue }
        sizes.withLock { $0.append(waiting.count) }
        for (index, frame) in waiting.enumerated().reversed() {
          // Every third queue is missing.
          if index % 3 == 2 {
            opened.remove(frame.channel)
            client.send(frame.channel, [20, 40], number(UInt16(404)) + text("no") + number(UInt32(0)))
          } else {
            let name = Array(frame.payload[6...].prefix(Int(frame.payload[6]) + 1))
            client.send(frame.channel, [50, 11], name + number(UInt64(0)))
          }
        }
        waiting = []
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    let answers = try connection.declarePassive(queues: queues)
    #expect(Set(answers.keys) == Set(queues))
    for (queue, answer) in answers {
      guard case .success(let status) = answer else { continue }
      #expect(status.name == queue)
    }
    let looks = sizes.withLock { $0 }
    #expect(looks.reduce(0, +) == 20)
    #expect(looks.count < 8)
    for question in [QueueRequest.declarePassive("a"), .declare(Queue(name: "b")), .declarePassive("c")] {
      try connection.send(question)
    }
    for _ in 1...3 { while try connection.nextEvent(within: .seconds(10)) == nil {} }
    #expect(sizes.withLock { $0.dropFirst(looks.count) } == [1, 1, 1])
  }

  /// RabbitMQ would close the connection when the channel's number is used again.
  @Test func `a question that is refused after its time is over has its channel closed in order`() throws {
    let replies = Mutex(0)
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [20, 40]:
          client.send(frame.channel, [20, 40], number(UInt16(404)) + text("late") + number(UInt32(0)))
          client.send(frame.channel, [20, 41])
        case [20, 41]: replies.withLock { $0 += 1 }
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
      return replies.withLock { $0 } == 1
    }
  }

  /// Up to RabbitMQ 4.2, the channel crashes otherwise, and tasks that were moved are in both queues.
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
}
