import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct ControlListenerTests {
  @Test(arguments: [(isReconnect: false, lossCount: 1), (isReconnect: true, lossCount: 2)])
  func `a listener gives up if the broker closes each connection during its declare`(
    isReconnect: Bool, lossCount: Int
  ) throws {
    let broker = try FakeBroker { while $0.read() != nil {} }
    defer { broker.stop() }
    var listener = ControlListener(workQueue: "q", isEnabled: true) { _ in }
    for _ in 1...lossCount {
      #expect(listener.state == .disconnected)
      listener.scheduleStart(isReconnect: isReconnect)
      listener.declareControlQueue(on: try Connection.open(to: broker.address, options: Connection.Options()))
      listener.handleDisconnect(AMQPError(replyCode: 541, replyText: "INTERNAL_ERROR", operation: ""))
    }
    #expect(listener.state == .disabled)
  }
}
