import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct AckBufferTests {
  private func methods(
    _ settlements: [(ClosedRange<UInt64>, Delivery.Disposition)], oldestUnsettledTag: UInt64? = nil
  ) -> [String] {
    var buffer = AckBuffer()
    for (numbers, disposition) in settlements {
      for number in numbers {
        buffer.add(.init(session: 1, number: number), as: disposition, isResult: false)
      }
    }
    return buffer.takeAll(oldestUnsettledTag: oldestUnsettledTag).map {
      "\($0.disposition) \($0.multiple ? "up to " : "")\($0.tag.number)"
    }
  }

  @Test func `a few nacks are sent singly, before the ack that covers the rest`() {
    #expect(
      methods([(1...2, .ack), (3...4, .nackRequeue), (5...5, .ack)])
        == ["nackRequeue 3", "nackRequeue 4", "ack up to 5"])
  }

  @Test func `many nacks become one, after the acks and rejects that it would cover`() {
    #expect(
      methods([(1...200, .nackRequeue), (201...202, .ack), (203...203, .reject), (204...300, .nackRequeue)])
        == ["ack 201", "ack 202", "reject 203", "nackRequeue up to 300"])
  }

  @Test func `no nack covers a task that is still running`() {
    #expect(
      methods([(1...200, .nackRequeue), (202...203, .nackRequeue)], oldestUnsettledTag: 201)
        == ["nackRequeue 202", "nackRequeue 203", "nackRequeue up to 200"])
    #expect(
      methods([(2...201, .nackRequeue)], oldestUnsettledTag: 1) == (2...201).map { "nackRequeue \($0)" })
  }

  @Test func `an ack or a reject among nacks is noticed until the buffer is emptied`() {
    for disposition in [Delivery.Disposition.ack, .reject, .rejectRequeue] {
      var buffer = AckBuffer()
      buffer.add(Delivery.Tag(session: 0, number: 1), as: .nackRequeue, isResult: false)
      #expect(buffer.hasOnlyNacks)
      buffer.add(Delivery.Tag(session: 0, number: 2), as: disposition, isResult: false)
      buffer.add(Delivery.Tag(session: 0, number: 3), as: .nackRequeue, isResult: false)
      #expect(!buffer.hasOnlyNacks)
      _ = buffer.takeAll(oldestUnsettledTag: nil)
      #expect(buffer.hasOnlyNacks)
    }
  }
}
