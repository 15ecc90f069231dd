import TestSupport
import Testing

@testable import AMQP

@Suite(.units) final class AckTransactionTests {
  private var transaction = AckTransaction(channel: 1)

  private func settlement(_ number: UInt64, as disposition: Delivery.Disposition = .ack)
    -> Delivery.Settlement
  {
    Delivery.Settlement(Delivery.Tag(session: 1, number: number), as: disposition)
  }

  /// Returns the methods that one call writes, such as "rollback" and "ack 7"; the tag 0 stands for all deliveries.
  private func write(_ settlements: [Delivery.Settlement], holdsRest: Bool) throws -> [String] {
    var writer = FrameWriter()
    transaction.write(settlements, holdsRest: holdsRest, to: &writer)
    let pair = try SocketPair()
    var transport = Transport(descriptor: pair.takeOne())
    _ = writer.flush(to: &transport)
    let names: [[UInt8]: String] = [
      [90, 10]: "select", [90, 20]: "commit", [90, 30]: "rollback", [60, 80]: "ack", [60, 90]: "reject",
      [60, 120]: "nack",
    ]
    var bytes = pair.read()
    var methods: [String] = []
    while !bytes.isEmpty {
      let payload = Array(bytes[7..<7 + Int(bytes[6])])
      let name = try #require(names[[payload[1], payload[3]]])
      methods.append(payload.count > 4 ? "\(name) \(payload[11])" : name)
      bytes.removeFirst(payload.count + 8)
    }
    return methods
  }

  @Test func `acks need no transaction until the first hold, which follows them`() throws {
    try expect(write([settlement(1)], holdsRest: false), equals: ["ack 1"])
    try expect(write([settlement(3)], holdsRest: true), equals: ["ack 3", "select", "ack 0"])
  }

  @Test func `settlements beside a held delivery are committed after a rollback`() throws {
    _ = try write([], holdsRest: true)
    let settlements = [settlement(2, as: .nackRequeue), settlement(3, as: .reject), settlement(4)]
    try expect(
      write(settlements, holdsRest: true),
      equals: ["rollback", "nack 2", "reject 3", "ack 4", "commit", "ack 0"])
    try expect(write([settlement(1)], holdsRest: false), equals: ["rollback", "ack 1", "commit"])
    try expect(write([settlement(5)], holdsRest: false), equals: ["rollback", "ack 5", "commit"])
  }

  @Test func `each round is pending until its own commit is confirmed`() throws {
    _ = try write([settlement(1)], holdsRest: true)
    #expect(transaction.pendingCommitCount == 0)
    _ = try write([settlement(2)], holdsRest: true)
    _ = try write([settlement(3)], holdsRest: true)
    transaction.didCommit()
    #expect(transaction.pendingCommitCount == 1)
    transaction.didCommit()
    #expect(transaction.pendingCommitCount == 0)
  }

  @Test func `a hold is renewed without a round`() throws {
    _ = try write([], holdsRest: true)
    try expect(write([], holdsRest: true), equals: ["ack 0"])
    try expect(write([], holdsRest: false), equals: [])
  }
}
