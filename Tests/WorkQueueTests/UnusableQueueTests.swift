import Foundation
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// An outbox with messages for five queues, of which only one works as it should.
@Suite(.units) struct UnusableQueueTests {
  private enum Queue: String, CaseIterable { case healthy, full, missing, silent, forbidden }

  private final class Item: PendingPublish {
    let to: Queue
    let number: Int

    init(_ number: Int, to queue: Queue) {
      (to, self.number) = (queue, number)
      let message = Message(body: Array("\(queue.rawValue) \(number)".utf8))
      // Only the queue of this one is asked for before.
      let needs: QueueSetup.Target? = queue == .forbidden ? .queue(queue.rawValue) : nil
      super.init(Envelope(message, routingKey: queue.rawValue), requiredQueue: needs)
    }
  }

  @Test(arguments: [Queue.allCases, [.healthy, .silent]])
  private func `an unusable queue delays no other, and each message has one reply`(to all: [Queue]) throws {
    let queues = UnevenBroker()
    let broker = try FakeBroker { queues.serve($0) }
    defer { broker.stop() }
    var options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    (options.missingQueuePolicy, options.allowsMultipleExchanges) = (.resendIfExists, true)
    (options.confirmTimeout, options.retryTimeout) = (.seconds(2), .seconds(3))
    var outbox = Outbox<Item>(options) { _ in }
    // The silent queue alone would fill the window.
    var rest = (0..<50).flatMap { round in
      all.flatMap { queue in
        (0..<(queue == .silent ? 22 : 1)).map { Item(100 * round + $0, to: queue) }
      }
    }[...]
    var replies: [Queue: [Int: [AMQPError.Kind?]]] = [:]
    let count = rest.count
    while replies.values.reduce(0, { $0 + $1.count }) < count {
      try outbox.connector.connectIfDue()
      try outbox.flush()
      while outbox.hasRoom, let item = rest.popFirst() {
        outbox.add(item)
        try outbox.flush()
      }
      while let (item, error) = try outbox.nextResult() {
        if let error, error.kind.isRecoverable, outbox.scheduleRetry(of: item, after: error) != nil {
          continue
        }
        replies[item.to, default: [:]][item.number, default: []].append(error?.kind)
        if item.to == .healthy, replies[.healthy]?.count == 50 {
          #expect(replies[.silent] == nil, "healthy messages had to wait")
          queues.open()
        }
      }
      var loop = EventLoop()
      loop.watch(outbox.connector.connection)
      loop.wait(until: outbox.nextDeadline)
    }
    let left = outbox.pendingCount
    #expect(left == 0)
    let expected: [Queue: AMQPError.Kind] = [
      .missing: .notFound, .silent: .timedOut, .forbidden: .accessRefused,
    ]
    for queue in all {
      let wrong = (replies[queue] ?? [:]).filter { $0.value != [expected[queue]] }
      #expect(wrong.isEmpty, "\(queue): \(wrong)")
    }
    #expect(
      queues.taken == (all.contains(.full) ? Array(stride(from: 0, to: 5000, by: 100)) : []), "not in order")
  }
}

/// A broker whose queues behave as their names say; the full one takes messages after `open()`.
private final class UnevenBroker: @unchecked Sendable {
  private let lock = NSLock()
  private var (isOpen, numbers) = (false, [Int]())

  /// What the full queue has taken.
  var taken: [Int] { lock.withLock { numbers } }
  func open() { lock.withLock { isOpen = true } }

  private func takes(_ number: Int) -> Bool {
    lock.withLock {
      if isOpen { numbers.append(number) }
      return isOpen
    }
  }

  func serve(_ client: FakeBroker.Client) {
    var (tags, header) = ([UInt16: UInt64](), [UInt8]())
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
        case "full" where !takes(Int(parts[1]) ?? 0): client.send(channel, [60, 120], number(tag) + [0])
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
