import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests the check for an alarm that a publisher makes before it sends spooled tasks.
@Suite(.units) struct ResourceAlarmCheckTests {
  @Test func `finds an alarm although the broker confirms the message before it blocks the connection`()
    throws
  {
    let broker = try FakeBroker { client in
      var confirms = false
      var isBlocked = false
      while let frame = client.read() {
        switch (frame.type, frame.method) {
        case _ where isBlocked: break
        case (1, [20, 10]): client.send(frame.channel, [20, 11], long(""))
        case (1, [85, 10]): confirms = true
        case (2, _):
          if confirms { client.send(frame.channel, [60, 80], number(UInt64(1)) + [0]) }
          client.send(0, [10, 60], text("low on memory"))
          isBlocked = true
        default: break
        }
      }
    }
    defer { broker.stop() }
    var options = OutboxOptions(
      brokers: BrokerList([broker.address]), connectionOptions: Connection.Options())
    options.retryTimeout = .zero
    var publisher = Publisher(options) { _ in }
    let error = #expect(throws: AMQPError.self) { try publisher.checkForResourceAlarm() }
    #expect(error?.detail.hasPrefix("the broker blocks publishers") == true)
  }
}
