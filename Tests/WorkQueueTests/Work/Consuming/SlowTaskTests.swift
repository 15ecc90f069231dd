import Foundation
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct SlowTaskTests {
  /// The frames of a delivery are not interleaved with others, so the `basic.cancel-ok` can only follow the last of
  /// them.
  @Test func `a response is not late while a large task arrives`() throws {
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [60, 20]: client.send(frame.channel, [60, 21], text("c"))
        case [60, 30]:
          let delivery = text("c") + number(UInt64(1)) + [0] + text("") + text("q")
          client.send(frame.channel, [60, 60], delivery)
          client.send(
            frame.channel, type: 2, number(UInt32(60 << 16)) + number(UInt64(20)) + number(UInt16(0)))
          for _ in 1...20 {
            usleep(100_000)
            client.send(frame.channel, type: 3, [0x78])
          }
          client.send(frame.channel, [60, 31], text("c"))
        default: break
        }
      }
    }
    defer { broker.stop() }
    var options = Connection.Options()
    options.rpcTimeout = .seconds(1)
    let connection = try Connection.open(to: broker.address, options: options)
    try connection.consume(queue: "q", consumerTag: "c", prefetch: 1, manualAck: true)
    try connection.cancel(consumerTag: "c")
    var bodySizes: [Int] = []
    while true {
      let event = try connection.nextEvent(within: .seconds(60))
      if case .delivered(let task) = event { bodySizes.append(task.message.body.count) }
      if case .consumerCancelled = event { break }
    }
    #expect(bodySizes == [20])
  }
}
