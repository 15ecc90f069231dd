import Synchronization
import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct HoldChannelTests {
  /// Otherwise a kill could release due tasks into the queue while the broker deletes it.
  @Test func `requests on the connection of a hold use the channel of its tasks`() throws {
    final class Log: Sendable { let channels = Mutex<[UInt16]>([]) }
    let log = Log()
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [50, 10]: client.send(frame.channel, [50, 11], text("q") + number(UInt64(0)))
        case [50, 30]: client.send(frame.channel, [50, 31], number(UInt32(0)))
        default: continue
        }
        if [[60, 10], [50, 30]].contains(frame.method) {
          log.channels.withLock { $0.append(frame.channel) }
        }
      }
    }
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    // This request leaves another open channel, which later requests would normally use.
    try connection.perform(.declarePassive("q"))
    try connection.waitForBarrier(by: .after(.seconds(60)))
    try connection.setAsideTaskChannelForRequests()
    for request in [QueueRequest.purge("q"), .purge("q"), .declarePassive("q")] {
      try connection.perform(request)
    }
    let channels = log.channels.withLock { $0 }
    #expect(channels.count == 3, "\(channels)")
    #expect(Set(channels).count == 1, "\(channels)")
  }
}
