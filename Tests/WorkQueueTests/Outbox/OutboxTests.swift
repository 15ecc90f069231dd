import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests an outbox against fake brokers that nack, return, block and disconnect.
@Suite(.units) struct OutboxTests {
  @Test(arguments: 0..<UInt64(Fuzz.count(4)))
  func `every message has one reply, its own, and arrives in order`(seed: UInt64) throws {
    let count = 200
    let unreliableBroker = UnreliableBroker(seed: seed)
    // Each declare is followed by a `DefinitionFlush` on a second connection. Without a response there, the outbox would
    // sleep until the deadline of the flush.
    let broker = try FakeBroker(isConcurrent: true) { unreliableBroker.serve($0) }
    defer { broker.stop() }
    // With many addresses, a lost connection is followed by a fail-over at once, without a back-off delay.
    let addresses = (1...99).map { number in
      var address = broker.address
      address.vhost = "\(number)"
      return address
    }
    var options = OutboxOptions(brokers: BrokerList(addresses), connectionOptions: Connection.Options())
    options.usesConfirms = seed % 4 != 3
    options.missingQueuePolicy = .create
    var outbox = Outbox<PublishTask>(options) { _ in }
    var nextNumber = 0
    var results: [Int: [AMQPError.Kind?]] = [:]
    while results.count < count {
      do throws(AMQPError) {
        try outbox.connector.connect()
        try outbox.flush()
        while outbox.hasRoom, nextNumber < count {
          let message = Message(body: Array("\(nextNumber)".utf8))
          outbox.add(PublishTask(number: nextNumber, envelope: Envelope(message, routingKey: "q")))
          nextNumber += 1
          try outbox.flush()
        }
        while let (task, error) = try outbox.nextResult() {
          results[task.number, default: []].append(error?.kind)
        }
        if results.count < count {
          var loop = EventLoop()
          outbox.watch(on: &loop)
          loop.wait(until: outbox.nextDeadline)
        }
      } catch {
        _ = outbox.handleDisconnect(error)
      }
    }
    let pendingCount = outbox.pendingCount
    #expect(pendingCount == 0)
    for number in 0..<count {
      let expected: AMQPError.Kind? =
        switch UnreliableBroker.Response(number) {
        case .ack: nil
        case .nack where options.usesConfirms: .unavailable
        case .nack: nil  // Without confirms, the broker sends no nack.
        case .returned: .unroutable
        case .channelClose: .invalidMessage
        }
      #expect(results[number] == [expected], "message \(number)")
    }
    let arrived = unreliableBroker.arrived
    #expect(arrived == (0..<count).filter { UnreliableBroker.Response($0) == .ack })
  }

  @Test func `retries begin again after each outage, also when nothing was sent`() throws {
    let broker = try FakeBroker { client in
      while client.read() != nil {}
    }
    defer { broker.stop() }
    var outbox = Outbox<PublishTask>(
      OutboxOptions(brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    ) { _ in }
    for _ in 1...3 {
      try outbox.connector.connect()
      while !outbox.connector.isOpen { _ = try outbox.nextResult() }
      let delay = outbox.handleDisconnect(AMQPError(.connectionLost, operation: "read", detail: "cut"))
      // The third attempt in a row would wait for at least a second if the back-off continued.
      try #expect(#require(delay) <= .milliseconds(500))
    }
  }

  /// A new quorum queue has no leader for a moment.
  @Test func `a quorum queue that another program has just created may decline the first tasks`() throws {
    // These are the method ids of `basic.nack`, `basic.ack` and `basic.nack`.
    let confirmMethods: [UInt16] = [120, 80, 120]
    let broker = try FakeBroker { client in
      var count = 0
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(frame.channel, [20, 11], long("")) }
        if frame.method == [20, 40] { client.send(frame.channel, [20, 41]) }
        guard frame.type == 3 else { continue }
        // The first nack makes the outbox use a new channel, so the tags are 1, 1 and 2.
        client.send(frame.channel, [60, confirmMethods[count]], number(UInt64(max(1, count))) + [0])
        count += 1
      }
    }
    defer { broker.stop() }
    var options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    options.retryTimeout = .zero
    options.leaderElectionTimeout = .seconds(10)
    var outbox = Outbox<PublishTask>(options) { _ in }
    outbox.add(PublishTask(number: 1, envelope: Envelope(Message(body: [1]), routingKey: "q")))
    let first = try waitForResult(from: &outbox)
    try #expect(outbox.scheduleRetry(of: first.publish, after: #require(first.error)) != nil)
    let retry = try waitForResult(from: &outbox)
    #expect(retry.error == nil)
    outbox.add(PublishTask(number: 2, envelope: Envelope(Message(body: [2]), routingKey: "q")))
    let second = try waitForResult(from: &outbox)
    #expect(second.error?.kind == .unavailable)
    try #expect(outbox.scheduleRetry(of: second.publish, after: #require(second.error)) == nil)
  }

  @Test func `copies need no turn when their connection is lost and none waits`() {
    let settler = WorkerFixture().settler
    settler.publisher.handleDisconnect(AMQPError(.connectionLost, operation: "read", detail: "cut")) { _ in }
    settler.advancePublishes()
    #expect(settler.nextDeadline == .never)
  }

  @Test func `messages that nobody wants any more do not wait`() throws {
    final class Item: PendingPublish {
      var isNeeded = true
      override var isAwaited: Bool { isNeeded }
    }
    let broker = try FakeBroker { client in
      while client.read() != nil {}
    }
    defer { broker.stop() }
    var outbox = Outbox<Item>(
      OutboxOptions(brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    ) { _ in }
    let items = (0...100).map { _ in Item(Envelope(Message(body: []), routingKey: "q")) }
    for item in items { outbox.add(item) }
    for item in items.dropLast() { item.isNeeded = false }
    try outbox.flush()
    let pendingCount = outbox.pendingCount
    #expect(pendingCount == 1)
  }

  /// Without this, each copy of a failed task would be in its queue twice after a long alarm.
  @Test func `the time for a confirm begins again when the broker does not block publishers any more`() throws
  {
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(1, [20, 11], long("")) }
        guard frame.type == 3 else { continue }
        client.send(0, [10, 60], text("low on memory"))
        usleep(1_500_000)
        client.send(0, [10, 61])
        usleep(300_000)
        client.send(1, [60, 80], number(UInt64(1)) + [0])
      }
    }
    defer { broker.stop() }
    var options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    options.isRepublishing = true
    options.confirmTimeout = .seconds(1)
    var outbox = Outbox<PublishTask>(options) { _ in }
    outbox.add(PublishTask(number: 1, envelope: Envelope(Message(body: [1]), routingKey: "q")))
    let result = try waitForResult(from: &outbox)
    #expect(result.error == nil)
  }

  private func waitForResult(
    from outbox: inout Outbox<PublishTask>
  ) throws -> Outbox<PublishTask>.PublishResult {
    while true {
      try outbox.flush()
      if let result = try outbox.nextResult() { return result }
      var loop = EventLoop()
      loop.watch(outbox.connector.connection)
      loop.wait(until: outbox.nextDeadline)
    }
  }
}

/// A broker that responds to each message according to its number, and cuts the connection at random.
///
/// As in RabbitMQ, messages wait in their channel's mailbox while another channel declares their queue, which is
/// missing at first.
private final class UnreliableBroker: @unchecked Sendable {
  enum Response: Equatable {
    case ack, nack, returned, channelClose

    init(_ number: Int) {
      self = [3: .nack, 11: .returned, 17: .channelClose][number % 29] ?? .ack
    }
  }

  private let lock = NSLock()
  private var random: SeededRandom
  private var order: [Int] = []
  /// Whether the work queue has not been declared yet; guarded by `lock`, like the properties above.
  private var isQueueMissing = true

  /// The messages that were acked, in the order of their first arrival.
  var arrived: [Int] { lock.withLock { order } }

  init(seed: UInt64) { random = SeededRandom(seed: seed) }

  /// Responds to a client until the connection ends or is cut.
  func serve(_ client: FakeBroker.Client) {
    struct Session {
      var tag: UInt64 = 0
      var isClosed = false
      var confirms = false
    }
    var sessions: [UInt16: Session] = [:]
    var header: [UInt8] = []

    /// Handles a frame that waited in its channel's mailbox.
    ///
    /// - Returns: Whether the connection stays open.
    func handle(_ frame: FakeBroker.Frame) -> Bool {
      // A channel can be opened again.
      if frame.method == [20, 10] { sessions[frame.channel] = Session() }
      var session = sessions[frame.channel] ?? Session()
      defer { sessions[frame.channel] = session }
      switch (frame.type, frame.method) {
      case (1, [20, 10]): client.send(frame.channel, [20, 11], long(""))
      case (1, [20, 40]): client.send(frame.channel, [20, 41])
      case (1, [85, 10]): session.confirms = true
      case (1, [60, 10]) where !session.isClosed: client.send(frame.channel, [60, 11])
      case (2, _): header = frame.payload
      case (3, _) where !session.isClosed:
        session.tag += 1
        let message = Int(String(decoding: frame.payload, as: UTF8.self)) ?? -1
        // The connection may be cut before or after the response.
        let isCutBefore = lock.withLock { Int.random(in: 0..<150, using: &random) == 0 }
        let isCutAfter = lock.withLock { Int.random(in: 0..<150, using: &random) == 0 }
        if isCutBefore { return false }
        switch lock.withLock({ isQueueMissing }) ? .returned : Response(message) {
        case .ack:
          lock.withLock { if !order.contains(message) { order.append(message) } }
          if session.confirms { client.send(frame.channel, [60, 80], number(session.tag) + [0]) }
        case .nack: if session.confirms { client.send(frame.channel, [60, 120], number(session.tag) + [0]) }
        case .returned:
          client.send(frame.channel, [60, 50], number(UInt16(312)) + text("NO_ROUTE") + text("") + text("q"))
          client.send(frame.channel, type: 2, header)
          client.send(frame.channel, type: 3, frame.payload)
          if session.confirms { client.send(frame.channel, [60, 80], number(session.tag) + [0]) }
        case .channelClose:
          session.isClosed = true
          let reason = number(UInt16(406)) + text("PRECONDITION_FAILED - no")
          client.send(frame.channel, [20, 40], reason + number(UInt16(60)) + number(UInt16(40)))
        }
        if isCutAfter { return false }
      default: break
      }
      return true
    }

    var mailbox: [FakeBroker.Frame] = []
    while true {
      while !mailbox.isEmpty, mailbox.count > 60 || !client.hasInput {
        let staysOpen = handle(mailbox.removeFirst())
        guard staysOpen else { return }
      }
      guard let frame = client.read() else { return }
      guard frame.method == [50, 10] else {
        mailbox.append(frame)
        continue
      }
      lock.withLock { isQueueMissing = false }
      client.send(frame.channel, [50, 11], text("q") + number(UInt64(0)))
    }
  }
}
