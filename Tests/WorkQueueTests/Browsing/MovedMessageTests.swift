import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct MovedMessageTests {
  private var parked: Message {
    var message = Message(body: [1, 2])
    message.properties.messageID = "id"
    message.properties.userID = "alice"
    message.properties.expiration = "60000"
    message.properties.deliveryMode = .transient
    message.properties.headers = [
      "mine": .int32(5), "x-death": .array([]), "x-first-death-queue": .text("q"),
      "x-workq-attempts": .int64(5), "x-last-death-reason": .text("r"),
      "x-workq-reason": .text("exit status 1"), "CC": .array([.text("k")]), "x-delivery-count": .int64(2),
      "x-workq-exchange": .text("e"), "x-workq-routing-key": .text("k"),
    ]
    return message
  }

  @Test func `a transferred task keeps its failure, and stays parked`() {
    var message = parked
    message.properties.headers?[TaskHeaders.isParked] = .boolean(true)
    let headers = Delivery(message).copyForTransfer(from: "q").properties.headers
    #expect(headers?[TaskHeaders.isParked] == .boolean(true))
    #expect(headers?[TaskHeaders.attempts] == .int64(5))
    #expect(headers?[TaskHeaders.reason] == .text("exit status 1"))
    #expect(headers?["x-delivery-count"] == nil)
  }

  @Test func `a transferred task gains a header only for an exchange that it came through`() {
    let message = Message(body: [1])
    #expect(Delivery(message).copyForTransfer(from: "q") == message)
    let routed = Delivery(
      tag: .init(session: 1, number: 1), isRedelivered: false, exchange: "logs", routingKey: "error",
      message: message)
    let secondLeg = Delivery(routed.copyForTransfer(from: "q"))
    let origin = Delivery(secondLeg.copyForTransfer(from: "q")).origin
    #expect(origin.exchange == "logs")
    #expect(origin.routingKey == "error")
  }

  @Test func `a moved task keeps its properties, and loses its user ID and its failure headers`() {
    let copy = parked.copyForMove(keepingAttempts: false)
    #expect(copy.body == [1, 2])
    #expect(copy.properties.messageID == "id")
    #expect(copy.properties.expiration == "60000")
    #expect(copy.properties.deliveryMode == .transient)
    #expect(copy.properties.userID == nil)
    #expect(
      copy.properties.headers == [
        "mine": .int32(5), "x-workq-exchange": .text("e"), "x-workq-routing-key": .text("k"),
      ])
  }

  @Test func `a moved task keeps its attempts on request, but not the headers of the broker`() {
    let names = parked.copyForMove(keepingAttempts: true).properties.headers?.entries.map(\.name)
    #expect(
      names == ["mine", "x-workq-attempts", "x-workq-reason", "x-workq-exchange", "x-workq-routing-key"])
  }

  @Test func `a moved task keeps where it was published first when another program has rejected it`() {
    func death(_ queue: String, _ exchange: String, _ key: String) -> FieldValue {
      .table([
        "queue": .text(queue), "reason": .text("rejected"), "exchange": .text(exchange),
        "routing-keys": .array([.text(key)]),
      ])
    }
    var message = Message(body: [])
    let deaths = [death("b", "", "b"), death("a", "topics", "disk.full")]
    message.properties.headers = ["x-death": .array(deaths)]
    #expect(
      message.copyForMove(keepingAttempts: false).properties.headers == [
        "x-workq-exchange": .text("topics"), "x-workq-routing-key": .text("disk.full"),
      ])
    message.properties.headers = ["x-death": .array([death("a", "", "a")])]
    #expect(message.copyForMove(keepingAttempts: false).properties.headers == nil)
    message.properties.headers = ["x-death": .array([death("a.retry.10000ms", "", "a.retry.10000ms")])]
    #expect(message.copyForMove(keepingAttempts: false).properties.headers == nil)
  }

  @Test(
    arguments: [
      (.text("5"), .int64(5), true), (.int64(5), .int8(5), true), (.boolean(true), .text("true"), true),
      (.text("5"), .int64(6), false), (.text("a"), .text("a"), true), (.text("a"), .text("A"), false),
      (.text(""), .void, false), (.bytes([1]), .bytes([1]), true), (.text("1.5"), .double(1.5), true),
      (.timestamp(7), .int64(7), true), (.text("x"), nil, false),
    ] as [(FieldValue, FieldValue?, Bool)])
  func `matches a header against a user's value`(
    required: FieldValue, found: FieldValue?, matches: Bool
  ) {
    var message = Message(body: [])
    message.properties.headers = ["other": required]
    message.properties.headers?["h"] = found
    var filter = TaskFilter()
    filter.requiredHeaders = [FieldTable.Entry(name: "h", value: required)]
    #expect(filter.includes(message) == matches)
  }
}
