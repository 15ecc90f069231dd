import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct ControlListenerTests {
  @Test(arguments: [
    ("INTERNAL_ERROR", false, 2), ("INTERNAL_ERROR", true, 1),
    ("INTERNAL_ERROR - failed consuming from quorum queue 'q' in vhost '/': noproc", false, 2),
    ("INTERNAL_ERROR - Cannot declare a queue 'q.worker.1' on node 'a@b': timeout", false, 1),
  ])
  func `a listener gives up if the broker closes each connection during its declare`(
    reason: String, isStopping: Bool, tryCount: Int
  ) throws {
    let broker = try FakeBroker { while $0.read() != nil {} }
    defer { broker.stop() }
    var listener = ControlListener(workQueue: "q", isEnabled: true) { _ in }
    for number in 1...tryCount {
      #expect(listener.state == .disconnected)
      listener.scheduleStart(isReconnect: true)
      #expect(
        listener.postponesSubscription == (number == 2), "only a second try delays basic.consume")
      listener.declareControlQueue(on: try Connection.open(to: broker.address, options: Connection.Options()))
      listener.handleDisconnect(
        AMQPError(replyCode: 541, replyText: reason, operation: ""), isStopping: isStopping)
    }
    #expect(listener.state == .disabled)
    listener.scheduleStart(isReconnect: true)
    #expect(!listener.postponesSubscription)
  }
}
