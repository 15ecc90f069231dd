import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests how many messages an outbox reports as sent twice after the broker has closed the channel.
@Suite(.units) struct RefusedMessageTests {
  /// Each letter is a message; see `RefusingBroker`.
  @Test(arguments: [
    ("aax", 2), ("axaa", 1), ("xaa", 0), ("xxx", 0), ("ccx", 0), ("aaxaxa", 2), ("caaxa", 2), ("acx", 1),
    ("acaxa", 2),
  ])
  func `the reported count is that of the messages that the broker has twice`(letters: String, count: Int)
    throws
  {
    let refusingBroker = RefusingBroker()
    let broker = try FakeBroker { refusingBroker.serve($0) }
    defer { broker.stop() }
    let options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    var reportedCounts: [Int] = []
    var outbox = Outbox<PublishTask>(options) { event in
      if case .sentTwice(let count) = event { reportedCounts.append(count) }
    }
    // On an open connection, one flush sends all messages before any response is read.
    try outbox.connector.connect()
    while !outbox.connector.isOpen { _ = try outbox.nextResult() }
    for (number, letter) in letters.utf8.enumerated() {
      outbox.add(PublishTask(number: number, envelope: Envelope(Message(body: [letter]), routingKey: "q")))
    }
    while true {
      try outbox.flush()
      while try outbox.nextResult() != nil {}
      if outbox.pendingCount == 0 { break }
      var loop = EventLoop()
      outbox.watch(on: &loop)
      loop.wait(until: outbox.nextDeadline)
    }
    #expect(reportedCounts == (count > 0 ? [count] : []))
    #expect(refusingBroker.storedCount == letters.count { $0 != "x" } + count)
  }
}

/// A broker that refuses the body "x", and confirms "c" at once, but "a" only when it has refused a message before.
private final class RefusingBroker: @unchecked Sendable {
  private let lock = NSLock()
  private var count = 0

  var storedCount: Int { lock.withLock { count } }

  func serve(_ client: FakeBroker.Client) {
    var hasRefused = false
    // The last publish tag of each open channel.
    var tags: [UInt16: UInt64] = [:]
    while let frame = client.read() {
      if frame.method == [20, 10] {
        tags[frame.channel] = 0
        client.send(frame.channel, [20, 11], long(""))
      }
      guard frame.type == 3, let lastTag = tags[frame.channel] else { continue }
      if frame.payload == Array("x".utf8) {
        hasRefused = true
        tags[frame.channel] = nil
        let reason = number(UInt16(406)) + text("PRECONDITION_FAILED - no")
        client.send(frame.channel, [20, 40], reason + number(UInt16(60)) + number(UInt16(40)))
        continue
      }
      lock.withLock { count += 1 }
      tags[frame.channel] = lastTag + 1
      if hasRefused || frame.payload == Array("c".utf8) {
        client.send(frame.channel, [60, 80], number(lastTag + 1) + [0])
      }
    }
  }
}
