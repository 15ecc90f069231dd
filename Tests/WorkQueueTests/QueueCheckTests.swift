import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueCheckTests {
  /// In RabbitMQ 4.3, the queues of a killed node do not answer for more than a minute.
  @Test func `a queue that does not answer is unavailable when the broker does`() throws {
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [60, 20]:
          let reason = "PRECONDITION_FAILED - invalid arg for queue 'q' of queue type rabbit_classic_queue"
          client.send(frame.channel, [20, 40], number(UInt16(406)) + text(reason) + number(UInt32(0)))
        default: break
        }
      }
    }
    defer { broker.stop() }
    var options = Connection.Options()
    options.rpcTimeout = .seconds(2)  // another thread must answer within half of it
    let connection = try Connection.open(to: broker.address, options: options)
    let error = #expect(throws: AMQPError.self) { try connection.status(ofQueue: "q") }
    #expect(error?.kind == .unavailable)
  }

  @Test func `a look at several queues has the answers of those that give one`() throws {
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [60, 10]: client.send(frame.channel, [60, 11])
        case [50, 10] where frame.payload[6] == 5:
          client.send(frame.channel, [50, 11], text("alive") + number(UInt64(7) << 32))
        default: break
        }
      }
    }
    defer { broker.stop() }
    var options = Connection.Options()
    options.rpcTimeout = .seconds(2)  // another thread must answer within half of it
    let connection = try Connection.open(to: broker.address, options: options)
    let answers = try connection.declarePassive(queues: ["dead", "alive"])
    let alive = try answers["alive"]?.get()
    #expect(alive?.readyCount == 7)
    let error = #expect(throws: AMQPError.self) { try answers["dead"]?.get() }
    #expect(error?.kind == .unavailable)
  }
}
