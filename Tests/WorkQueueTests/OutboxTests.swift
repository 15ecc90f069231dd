import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// The outbox at a broker that answers each message as its number says, and cuts the connection at random.
@Suite(.units) struct OutboxTests {
  @Test(arguments: 0..<UInt64(Fuzz.count(4)))
  func `every message has one reply, its own, and arrives in order`(seed: UInt64) throws {
    let count = 200
    let moods = MoodyBroker(seed: seed)
    let broker = try FakeBroker { moods.serve($0) }
    defer { broker.stop() }
    // After a lost connection, another broker is tried at once.
    let addresses = (1...99).map { number in
      var address = broker.address
      address.vhost = "\(number)"
      return address
    }
    var options = OutboxOptions(brokers: BrokerList(addresses), connectionOptions: Connection.Options())
    options.usesConfirms = seed % 4 != 3
    options.missingQueuePolicy = .create
    var outbox = Outbox<PublishTask>(options) { _ in }
    var (next, replies) = (0, [Int: [AMQPError.Kind?]]())
    while replies.count < count {
      do throws(AMQPError) {
        try outbox.connector.connect()
        try outbox.flush()
        while outbox.hasRoom, next < count {
          let message = Message(body: Array("\(next)".utf8))
          next += 1
          outbox.add(PublishTask(number: next - 1, envelope: Envelope(message, routingKey: "q")))
          try outbox.flush()
        }
        while let (task, error) = try outbox.nextResult() {
          replies[task.number, default: []].append(error?.kind)
        }
        if replies.count < count {
          var loop = EventLoop()
          loop.watch(outbox.connector.connection)
          loop.wait(until: outbox.nextDeadline)
        }
      } catch {
        _ = outbox.handleDisconnect(error)
      }
    }
    let left = outbox.pendingCount
    #expect(left == 0)
    for number in 0..<count {
      let expected: AMQPError.Kind? =
        switch MoodyBroker.Answer(number) {
        case .ack: nil
        case .nack where options.usesConfirms: .unavailable
        case .nack: nil  // nobody hears of it
        case .back: .unroutable
        case .close: .invalidMessage
        }
      #expect(replies[number] == [expected], "message \(number)")
    }
    let arrived = moods.arrived
    #expect(arrived == (0..<count).filter { MoodyBroker.Answer($0) == .ack })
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
      // The third attempt in a row would wait for a second at least.
      try #expect(#require(delay) <= .milliseconds(500))
    }
  }

  /// It has no leader for a moment.
  @Test func `a quorum queue that another program has just created may decline the first tasks`() throws {
    let replies: [UInt16] = [120, 80, 120]
    let broker = try FakeBroker { client in
      var count = 0
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(frame.channel, [20, 11], long("")) }
        if frame.method == [20, 40] { client.send(frame.channel, [20, 41]) }
        guard frame.type == 3 else { continue }
        // Each on a channel of its own, or after the first.
        client.send(frame.channel, [60, replies[count]], number(UInt64(max(1, count))) + [0])
        count += 1
      }
    }
    defer { broker.stop() }
    var options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    (options.retryTimeout, options.leaderElectionTimeout) = (.zero, .seconds(10))
    var outbox = Outbox<PublishTask>(options) { _ in }
    outbox.add(PublishTask(number: 1, envelope: Envelope(Message(body: [1]), routingKey: "q")))
    let first = try reply(from: &outbox)
    try #expect(outbox.scheduleRetry(of: first.parcel, after: #require(first.error)) != nil)
    let again = try reply(from: &outbox)
    #expect(again.error == nil)
    outbox.add(PublishTask(number: 2, envelope: Envelope(Message(body: [2]), routingKey: "q")))
    let second = try reply(from: &outbox)
    #expect(second.error?.kind == .unavailable)
    try #expect(outbox.scheduleRetry(of: second.parcel, after: #require(second.error)) == nil)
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
    let left = outbox.pendingCount
    #expect(left == 1)
  }

  /// Otherwise each copy of a failed task would be in its queue twice after a long alarm.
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
    (options.isRepublishing, options.confirmTimeout) = (true, .seconds(1))
    var outbox = Outbox<PublishTask>(options) { _ in }
    outbox.add(PublishTask(number: 1, envelope: Envelope(Message(body: [1]), routingKey: "q")))
    let settled = try reply(from: &outbox)
    #expect(settled.error == nil)
  }

  private func reply(from outbox: inout Outbox<PublishTask>) throws -> Outbox<PublishTask>.PublishResult {
    while true {
      try outbox.flush()
      if let settled = try outbox.nextResult() { return settled }
      var loop = EventLoop()
      loop.watch(outbox.connector.connection)
      loop.wait(until: outbox.nextDeadline)
    }
  }
}

/// A broker that knows no more of AMQP than a publisher needs.
///
/// As in RabbitMQ, messages wait in their channel's mailbox while another channel declares their queue, which is missing at
/// first.
private final class MoodyBroker: @unchecked Sendable {
  enum Answer: Equatable {
    case ack, nack, back, close

    init(_ number: Int) {
      self = [3: .nack, 11: .back, 17: .close][number % 29] ?? .ack
    }
  }

  private let lock = NSLock()
  private var random: SeededRandom
  private var order: [Int] = []
  private var isQueueMissing = true

  /// The messages that were acked, in the order of their first arrival.
  var arrived: [Int] { lock.withLock { order } }

  init(seed: UInt64) { random = SeededRandom(seed: seed) }

  /// Answers until the connection ends, or is cut.
  func serve(_ client: FakeBroker.Client) {
    struct Session { var (tag, isClosed, confirms) = (UInt64(0), false, false) }
    var (sessions, header) = ([UInt16: Session](), [UInt8]())

    /// Handles a frame that waited in its channel's mailbox.
    ///
    /// - Returns: false when the connection is cut.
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
        // Before or after the answer.
        let (isCutBefore, isCutAfter) = lock.withLock {
          (Int.random(in: 0..<150, using: &random) == 0, Int.random(in: 0..<150, using: &random) == 0)
        }
        if isCutBefore { return false }
        switch isQueueMissing ? .back : Answer(message) {
        case .ack:
          lock.withLock { if !order.contains(message) { order.append(message) } }
          if session.confirms { client.send(frame.channel, [60, 80], number(session.tag) + [0]) }
        case .nack: if session.confirms { client.send(frame.channel, [60, 120], number(session.tag) + [0]) }
        case .back:
          client.send(frame.channel, [60, 50], number(UInt16(312)) + text("NO_ROUTE") + text("") + text("q"))
          client.send(frame.channel, type: 2, header)
          client.send(frame.channel, type: 3, frame.payload)
          if session.confirms { client.send(frame.channel, [60, 80], number(session.tag) + [0]) }
        case .close:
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
        guard handle(mailbox.removeFirst()) else { return }
      }
      guard let frame = client.read() else { return }
      guard frame.method == [50, 10] else {
        mailbox.append(frame)
        continue
      }
      isQueueMissing = false
      client.send(frame.channel, [50, 11], text("q") + number(UInt64(0)))
    }
  }
}
