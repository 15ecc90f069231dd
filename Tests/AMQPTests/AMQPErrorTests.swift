import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct AMQPErrorTests {
  @Test func `joins the broker's error text to one line and removes control characters`() {
    let text = "FRAME_ERROR - first octets = <<0>>: {invalid_frame_end_marker,\r\n      172}\u{1b}[2J\u{9b}x "
    let error = AMQPError(replyCode: 501, replyText: text, operation: "publish")
    #expect(error.kind == .protocolViolation)
    #expect(error.detail == "FRAME_ERROR - first octets = <<0>>: {invalid_frame_end_marker, 172} [2J x")
  }
}
