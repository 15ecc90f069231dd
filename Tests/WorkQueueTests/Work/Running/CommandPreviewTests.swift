import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct CommandPreviewTests {
  @Test func `a batch is complete at 16 MiB, as in a worker`() {
    var command = Command.Options()
    command.program = .arguments([Array("cat".utf8)])
    command.mode = .batch(.lines, size: 10, wait: .seconds(1))
    let deliveries = [16 << 20, 1, 1].map { size in
      Delivery(
        tag: Delivery.Tag(session: 1, number: 1), isRedelivered: false, exchange: "", routingKey: "q",
        message: Message(body: [UInt8](repeating: UInt8(ascii: "x"), count: size)))
    }
    let listing = CommandPreview(command: command, policy: RetryPolicy())
      .listing(for: deliveries, from: "q", minTaskCount: 3)
    let sizes = listing.steps.map { if case .run(let tasks, _, _) = $0 { tasks.count } else { 0 } }
    #expect(sizes == [1, 2])
    #expect(listing.endsWithIncompleteBatch)
  }
}
