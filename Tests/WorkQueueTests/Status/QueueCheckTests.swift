import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueCheckTests {
  /// In RabbitMQ 4.3, the queues of a killed node do not respond to a passive declare for more than a minute.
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
    // The fake broker's thread must respond within half of this timeout.
    options.rpcTimeout = .seconds(2)
    let connection = try Connection.open(to: broker.address, options: options)
    let error = #expect(throws: AMQPError.self) { try connection.status(ofQueue: "q") }
    #expect(error?.kind == .unavailable)
  }

  @Test func `a passive declare of several queues returns the status of each queue that responds`() throws {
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
    // The fake broker's thread must respond within half of this timeout.
    options.rpcTimeout = .seconds(2)
    let connection = try Connection.open(to: broker.address, options: options)
    let responses = try connection.declarePassive(queues: ["dead", "alive"])
    let alive = try responses["alive"]?.get()
    #expect(alive?.readyCount == 7)
    let error = #expect(throws: AMQPError.self) { try responses["dead"]?.get() }
    #expect(error?.kind == .unavailable)
  }

  /// Starts a broker that refuses the first declares of a connection as if the queue's node were down.
  private func brokerBlamingHomeNode(times: Int) throws -> FakeBroker {
    try FakeBroker { client in
      var refusalCount = 0
      while let frame = client.read() {
        switch frame.method {
        case [20, 10]: client.send(frame.channel, [20, 11], long(""))
        case [50, 10] where refusalCount < times:
          refusalCount += 1
          let reason = "NOT_FOUND - home node 'a@b' of durable queue 'q' in vhost '/' is down or inaccessible"
          client.send(frame.channel, [20, 40], number(UInt16(404)) + text(reason) + number(UInt32(0)))
        case [50, 10]: client.send(frame.channel, [50, 11], text("q") + number(UInt64(7) << 32))
        default: break
        }
      }
    }
  }

  @Test(arguments: [true, false])
  func `a declare finds a queue that another client creates at the same moment`(isPassive: Bool) throws {
    let broker = try brokerBlamingHomeNode(times: 1)
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    let status = try connection.perform(.declare(Queue(name: "q"), isPassive: isPassive))
    #expect(status.readyCount == 7)
  }

  @Test func `a queue is unavailable if the broker says twice that its node is down`() throws {
    let broker = try brokerBlamingHomeNode(times: 2)
    defer { broker.stop() }
    let connection = try Connection.open(to: broker.address, options: Connection.Options())
    let error = #expect(throws: AMQPError.self) { try connection.perform(.declarePassive("q")) }
    #expect(error?.kind == .unavailable)
  }
}
