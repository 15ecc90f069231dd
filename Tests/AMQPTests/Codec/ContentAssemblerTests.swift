import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct ContentAssemblerTests {
  private let deliver = ContentAssembler.ContentMethod(
    tag: Delivery.Tag(session: 1, number: 5), isForConsumer: true, isRedelivered: true, exchange: "",
    routingKey: "q")

  private func addBody(_ bytes: [UInt8], to assembler: inout ContentAssembler) throws(AMQPError) -> Event? {
    // Array.withUnsafeBytes() cannot rethrow a typed error.
    let result = bytes.withUnsafeBytes { bytes in
      Result { () throws(AMQPError) in try assembler.addBody(bytes) }
    }
    return try result.get()
  }

  @Test func `a delivery without a body is complete after its content header`() throws {
    var assembler = ContentAssembler()
    try assembler.begin(deliver)
    guard case .delivered(let delivery) = try assembler.addHeader(bodySize: 0) else {
      Issue.record("no delivery")
      return
    }
    #expect(delivery.message.body == [])
    #expect(delivery.tag.number == 5)
    #expect(delivery.isRedelivered)
    #expect(delivery.routingKey == "q")
  }

  @Test func `a message requested with get becomes a get result, not a consumer delivery`() throws {
    var assembler = ContentAssembler()
    let tag = Delivery.Tag(session: 1, number: 2)
    try assembler.begin(.init(tag: tag, exchange: "e", routingKey: "k"))
    try expect(assembler.addHeader(bodySize: 1), equals: nil)
    guard case .getResponse(let task?) = try addBody([7], to: &assembler) else {
      Issue.record("no task")
      return
    }
    #expect(task.message.body == [7])
    #expect(task.tag == tag)
    #expect(task.exchange == "e")
    #expect(task.routingKey == "k")
  }

  @Test func `assembles a body from several frames`() throws {
    var assembler = ContentAssembler()
    try assembler.begin(.init(returnReason: "NO_ROUTE", exchange: "", routingKey: "q"))
    try expect(assembler.addHeader(bodySize: 5), equals: nil)
    try expect(addBody([1, 2], to: &assembler), equals: nil)
    guard case .returned(let returned, let reason) = try addBody([3, 4, 5], to: &assembler) else {
      Issue.record("no return")
      return
    }
    #expect(returned.message.body == [1, 2, 3, 4, 5])
    #expect(reason == "NO_ROUTE")
  }

  private func isViolation(_ step: () throws(AMQPError) -> Void) -> Bool {
    do throws(AMQPError) { try step() } catch { return error.kind == .protocolViolation }
    return false
  }

  @Test func `refuses frames out of order, and a body that is longer than its header declares`() throws {
    var idle = ContentAssembler()
    #expect(isViolation { () throws(AMQPError) in _ = try idle.addHeader(bodySize: 1) })
    #expect(isViolation { () throws(AMQPError) in _ = try addBody([1], to: &idle) })
    var awaitingHeader = ContentAssembler()
    try awaitingHeader.begin(deliver)
    #expect(isViolation { () throws(AMQPError) in _ = try addBody([1], to: &awaitingHeader) })
    #expect(isViolation { () throws(AMQPError) in _ = try awaitingHeader.begin(deliver) })
    var awaitingBody = ContentAssembler()
    try awaitingBody.begin(deliver)
    try expect(awaitingBody.addHeader(bodySize: 2), equals: nil)
    #expect(isViolation { () throws(AMQPError) in _ = try awaitingBody.addHeader(bodySize: 2) })
    #expect(isViolation { () throws(AMQPError) in _ = try awaitingBody.begin(deliver) })
    #expect(isViolation { () throws(AMQPError) in _ = try addBody([1, 2, 3], to: &awaitingBody) })
  }

  @Test func `waits for more of the body when the header declares the maximum size`() throws {
    var assembler = ContentAssembler()
    try assembler.begin(deliver)
    try expect(assembler.addHeader(bodySize: .max), equals: nil)
    try expect(addBody([1], to: &assembler), equals: nil)
  }
}
