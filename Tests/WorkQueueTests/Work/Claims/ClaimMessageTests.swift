import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ClaimMessageTests {
  private func digest(
    in queue: String = "q", body: String = "task", headers: FieldTable = ["a": .text("1"), "b": .text("2")],
    timestamp: UInt64? = 1
  ) -> String? {
    var message = Message(body: Array(body.utf8))
    message.properties.messageID = "id"
    message.properties.timestamp = timestamp
    message.properties.headers = headers
    return Delivery(
      tag: .init(session: 1, number: 1), isRedelivered: true, exchange: "", routingKey: queue,
      message: message
    )
    .claimDigest(in: queue)
  }

  @Test func `the digest survives a redelivery and a replacement`() throws {
    let headers: FieldTable = [
      "x-delivery-count": .int64(3), "b": .text("2"), TaskHeaders.starts: .int64(1), "a": .text("1"),
    ]
    let original: String = try #require(digest())
    #expect(digest(headers: headers) == original)
  }

  @Test func `another queue, body, time or attempt has another digest`() {
    let retry: FieldTable = ["a": .text("1"), "b": .text("2"), TaskHeaders.attempts: .int64(1)]
    let digests = [
      digest(), digest(in: "r"), digest(body: "other"), digest(timestamp: 2), digest(headers: retry),
    ]
    #expect(Set(digests).count == digests.count)
    #expect(digest(timestamp: nil) == nil)
  }

  @Test func `thousands of notices are split into messages that fit into a frame`() throws {
    let delivery = "ffffffffffffffff.1000000000"
    let notices = (0..<1200).map {
      ClaimMessage.Notice(kind: .keptAfterEnd, digest: digest(body: "\($0)") ?? "", delivery: delivery)
    }
    let messages = ClaimMessage(sender: "s", host: "h", pid: 7, replyQueue: "q.worker.1", notices: notices)
      .messages
    for message in messages { _ = try EncodedMessage(message, exchange: "amq.direct", routingKey: "workq.q") }
    #expect(messages.compactMap(ClaimMessage.init).flatMap(\.notices) == notices)
    #expect(messages.allSatisfy { ControlRequest($0) == nil })
  }
}
