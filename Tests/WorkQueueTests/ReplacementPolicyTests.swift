import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ReplacementPolicyTests {
  private func task(_ number: Int, returns: Int64, size: Int = 1) -> Delivery {
    var properties = Message.Properties()
    properties.headers = ["x-delivery-count": .int64(returns)]
    let message = Message(body: Array(repeating: 0, count: size), properties: properties)
    return Delivery(message, number: number, isRedelivered: returns > 0)
  }

  /// The numbers of the replaced tasks, which are counted from 1; `returns` is how often each was returned.
  private func replaced(
    _ returns: [Int64], size: Int = 1, waiting: Int, limit: Int = 10, on version: BrokerVersion
  ) -> [UInt64] {
    var replacements = ReplacementPolicy(
      serverVersion: version, readyCount: waiting, receivesWholeQueue: limit >= waiting)
    let tasks = returns.enumerated().map { task($0.offset + 1, returns: $0.element, size: size) }
    return tasks.filter { replacements.decideWhetherToReplace($0) }.map(\.tag.number)
  }

  @Test func `in a small queue, all tasks follow one that was returned once`() {
    let version = BrokerVersion(major: 4, minor: 0)
    #expect(replaced([0, 0, 0], waiting: 100, on: version) == [])
    #expect(replaced([0, 1, 0, 0], waiting: 1000, on: version) == [2, 3, 4])
  }

  @Test func `in a long queue, only tasks are replaced that were returned three times`() {
    let version = BrokerVersion(major: 4, minor: 0)
    #expect(replaced([2, 3, 1, 4, 0], waiting: 1001, on: version) == [2, 4])
    #expect(replaced([2, 3, 1, 4, 0], waiting: 1001, limit: .max, on: version) == [2, 3, 4, 5])
  }

  @Test func `large tasks do not follow one that was returned`() {
    let version = BrokerVersion(major: 3, minor: 10)
    #expect(replaced([1, 3, 0, 0], size: 6_000_000, waiting: 4, limit: 3, on: version) == [2])
  }

  @Test func `where returns do not count, a task is replaced after ten failed deliveries`() {
    #expect(replaced([9, 9], waiting: 2, on: BrokerVersion(major: 4, minor: 3)) == [])
    #expect(replaced([9, 10], waiting: 2, on: BrokerVersion(major: 4, minor: 3)) == [2])
  }
}
