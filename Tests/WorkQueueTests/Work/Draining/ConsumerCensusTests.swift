import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct ConsumerCensusTests {
  enum Step: Sendable {
    /// A count of consumers, of which these can be the drain's own.
    case count(UInt32, own: ClosedRange<Int> = 1...1)
    case falseZero, cut, closedByBroker
  }

  @Test(
    arguments: [
      ([.count(0, own: 0...0), .count(1)], .nobody, true),
      ([.count(1, own: 0...0)], .otherConsumer, false),
      ([.count(2), .count(1)], .nobody, false),
      ([.count(2, own: 1...2)], .nobody, true),
      ([.cut, .count(0, own: 0...0)], .nobody, true),
      ([.cut, .count(1, own: 0...0), .count(2)], .oldConnection, true),
      ([.cut, .count(2), .cut, .count(3), .count(1)], .nobody, true),
      ([.cut, .count(1, own: 0...1)], .oldConnection, true),
      ([.cut, .count(0)], .oldConnection, true),
      ([.cut, .falseZero], .oldConnection, true),
      ([.cut, .count(1), .count(2)], .otherConsumer, false),
      ([.count(2), .cut, .count(3)], .otherConsumer, false),
      ([.count(2), .count(1), .cut, .count(2)], .oldConnection, false),
      ([.closedByBroker, .count(2)], .otherConsumer, false),
    ] as [([Step], ConsumerCensus.Company, Bool)])
  func `tells other consumers from the drain's own, and from that of its old connection`(
    steps: [Step], company: ConsumerCensus.Company, hasBeenAlone: Bool
  ) {
    var census = ConsumerCensus()
    for step in steps {
      switch step {
      case .count(let count, let own):
        census.record(Queue.Status(name: "q", readyCount: 0, consumerCount: count), ownConsumers: own)
      case .falseZero:
        var status = Queue.Status(name: "q", readyCount: 0, consumerCount: 0)
        status.mayBeFalselyEmpty = true
        census.record(status, ownConsumers: 0...0)
      case .cut: census.recordDisconnect(mayNotHaveNoticed: true)
      case .closedByBroker: census.recordDisconnect(mayNotHaveNoticed: false)
      }
    }
    #expect(census.company == company)
    #expect(census.hasBeenAlone == hasBeenAlone)
  }

  @Test(arguments: [(200, true), (90, true), (88, true), (87, false)] as [(UInt32, Bool)])
  func `takes a backlog that shrinks faster than the drain works for another worker`(
    readyCount: UInt32, hasBeenAlone: Bool
  ) {
    var census = ConsumerCensus()
    census.recordBacklog(Queue.Status(name: "q", readyCount: 100, consumerCount: 0), tolerance: 1)
    for _ in 1...10 { census.recordDelivery() }
    census.recordBacklog(Queue.Status(name: "q", readyCount: readyCount, consumerCount: 0), tolerance: 1)
    #expect(census.hasBeenAlone == hasBeenAlone)
  }
}
