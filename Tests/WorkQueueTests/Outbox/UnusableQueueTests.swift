import Foundation
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests an outbox with messages for five queues, of which only one works as it should.
@Suite(.units) struct UnusableQueueTests {
  private enum Queue: String, CaseIterable { case healthy, full, missing, silent, forbidden }

  private final class Item: PendingPublish {
    let to: Queue
    let number: Int
    /// Is called whenever the outbox considers sending the message.
    var willBeConsidered: () -> Void = {}

    override var isAwaited: Bool {
      willBeConsidered()
      return true
    }

    init(_ number: Int, to queue: Queue) {
      to = queue
      self.number = number
      let message = Message(body: Array("\(queue.rawValue) \(number)".utf8))
      // Only the forbidden queue is set up before its messages are sent.
      let requiredQueue: QueueSetup.Target? = queue == .forbidden ? .queue(queue.rawValue) : nil
      super.init(Envelope(message, routingKey: queue.rawValue), requiredQueue: requiredQueue)
    }
  }

  @Test(arguments: [Queue.allCases, [.healthy, .silent]])
  private func `an unusable queue delays no other, and each message has one reply`(to all: [Queue]) throws {
    let queues = UnevenBroker()
    let broker = try FakeBroker { queues.serve($0) }
    defer { broker.stop() }
    var options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    options.missingQueuePolicy = .resendIfExists
    options.allowsMultipleExchanges = true
    options.confirmTimeout = .seconds(2)
    options.retryTimeout = .seconds(3)
    var outbox = Outbox<Item>(options) { _ in }
    // The messages for the silent queue alone are enough to fill a confirm window.
    var unsent = (0..<50).flatMap { round in
      all.flatMap { queue in
        (0..<(queue == .silent ? 22 : 1)).map { Item(100 * round + $0, to: queue) }
      }
    }[...]
    var results: [Queue: [Int: [AMQPError.Kind?]]] = [:]
    let count = unsent.count
    let itemForFullQueue = unsent.first { $0.to == .full }
    while results.values.reduce(0, { $0 + $1.count }) < count {
      try outbox.connector.connectIfDue()
      try outbox.flush()
      while outbox.hasRoom {
        guard let item = unsent.popFirst() else { break }
        outbox.add(item)
        try outbox.flush()
      }
      while let (item, error) = try outbox.nextResult() {
        if let error, error.kind.isRecoverable {
          let retryDelay = outbox.scheduleRetry(of: item, after: error)
          if retryDelay != nil { continue }
        }
        results[item.to, default: [:]][item.number, default: []].append(error?.kind)
        if item.to == .healthy, results[.healthy]?.count == 50 {
          #expect(results[.silent] == nil, "healthy messages had to wait")
        }
      }
      // A message that is in flight when its queue gets room passes the nacked messages, which no publisher can prevent.
      if results[.healthy]?.count == 50, itemForFullQueue?.destinationState.inFlightWeight == 0 {
        queues.open()
      }
      var loop = EventLoop()
      loop.watch(outbox.connector.connection)
      loop.wait(until: outbox.nextDeadline)
    }
    let pendingCount = outbox.pendingCount
    #expect(pendingCount == 0)
    let expected: [Queue: AMQPError.Kind] = [
      .missing: .notFound, .silent: .timedOut, .forbidden: .accessRefused,
    ]
    for queue in all {
      let wrong = (results[queue] ?? [:]).filter { $0.value != [expected[queue]] }
      #expect(wrong.isEmpty, "\(queue): \(wrong)")
    }
    #expect(
      queues.taken == (all.contains(.full) ? Array(stride(from: 0, to: 5000, by: 100)) : []), "not in order")
  }

  @Test func `no message passes an earlier one when their queue gets room during a flush`() throws {
    let queues = UnevenBroker()
    let broker = try FakeBroker { queues.serve($0) }
    defer { broker.stop() }
    var outbox = Outbox<Item>(
      OutboxOptions(brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    ) { _ in }
    _ = try outbox.openConnection()
    let items = [Item(0, to: .full), Item(0, to: .silent), Item(1, to: .full)]
    for item in items { outbox.add(item) }
    for item in items { item.destinationState.inFlightWeight = DestinationState.maxInFlightWeight }
    items[1].willBeConsidered = { [destination = items[0].destinationState] in destination.inFlightWeight = 0
    }
    try outbox.flush()
    let unconfirmedCount = outbox.unconfirmedCount
    #expect(unconfirmedCount == 0)
  }
}

/// A broker whose queues behave as their names say; the full queue accepts messages after `open()`.
private final class UnevenBroker: @unchecked Sendable {
  private let lock = NSLock()
  private var isOpen = false
  private var numbers: [Int] = []

  /// The numbers of the messages that the full queue has accepted.
  var taken: [Int] { lock.withLock { numbers } }
  func open() { lock.withLock { isOpen = true } }

  /// Offers a message to the full queue, and returns whether the queue has accepted it.
  private func offer(_ number: Int) -> Bool {
    lock.withLock {
      if isOpen { numbers.append(number) }
      return isOpen
    }
  }

  func serve(_ client: FakeBroker.Client) {
    var tags: [UInt16: UInt64] = [:]
    var header: [UInt8] = []
    func refuse(_ channel: UInt16, _ code: UInt16, _ reason: String) {
      client.send(channel, [20, 40], number(code) + text(reason) + number(UInt32(0)))
    }
    while let frame = client.read() {
      let channel = frame.channel
      switch (frame.type, frame.method) {
      case (1, [20, 10]):
        tags[channel] = 0
        client.send(channel, [20, 11], long(""))
      case (1, [20, 40]): client.send(channel, [20, 41])
      case (1, [50, 10]):
        let name = String(decoding: frame.payload[7...].prefix(Int(frame.payload[6])), as: UTF8.self)
        switch name {
        case "missing": refuse(channel, 404, "NOT_FOUND - no queue 'missing' in vhost '/'")
        case "forbidden": refuse(channel, 403, "ACCESS_REFUSED - access to queue 'forbidden' refused")
        default: client.send(channel, [50, 11], text(name) + number(UInt64(0)))
        }
      case (2, _): header = frame.payload
      case (3, _):
        let tag = (tags[channel] ?? 0) + 1
        tags[channel] = tag
        let parts = String(decoding: frame.payload, as: UTF8.self).split(separator: " ")
        switch parts[0] {
        case "silent": break
        case "full":
          let isAccepted = offer(Int(parts[1]) ?? 0)
          client.send(channel, isAccepted ? [60, 80] : [60, 120], number(tag) + [0])
        case "missing":
          let route = text("") + text("missing")
          client.send(channel, [60, 50], number(UInt16(312)) + text("NO_ROUTE") + route)
          client.send(channel, type: 2, header)
          client.send(channel, type: 3, frame.payload)
          client.send(channel, [60, 80], number(tag) + [0])
        default: client.send(channel, [60, 80], number(tag) + [0])
        }
      default: break
      }
    }
  }
}
