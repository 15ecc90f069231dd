import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct PublishTaskTests {
  @Test func `a task is published without headers that a broker has added`() {
    var message = Message(body: [1], properties: Message.Properties())
    message.properties.headers = [
      "x-death": .array([]), "x-first-death-queue": .text("q"), "x-mine": .text("a"),
    ]
    let task = PublishTask(number: 1, envelope: Envelope(message, routingKey: "q", delay: .seconds(1)))
    #expect(task.envelope.message.properties.headers == ["x-mine": .text("a")])
    message.properties.headers = ["x-delivery-count": .int64(3), "CC": .array([.text("copy")])]
    let copied = PublishTask(number: 1, envelope: Envelope(message, exchange: "e", routingKey: "q"))
    #expect(copied.envelope.message.properties.headers == ["CC": .array([.text("copy")])])
  }
}
