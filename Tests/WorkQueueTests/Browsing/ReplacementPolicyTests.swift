import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ReplacementPolicyTests {
  private func task(_ number: Int, deliveryCount: Int64, size: Int = 1) -> Delivery {
    var properties = Message.Properties()
    properties.headers = ["x-delivery-count": .int64(deliveryCount)]
    let message = Message(body: Array(repeating: 0, count: size), properties: properties)
    return Delivery(message, number: number, isRedelivered: deliveryCount > 0)
  }

  /// Returns the numbers, counted from 1, of the tasks that are replaced if the tasks have these delivery counts.
  private func replaced(
    _ deliveryCounts: [Int64], size: Int = 1, readyCount: Int, visitCount: Int = 10, on version: BrokerVersion
  ) -> [UInt64] {
    var policy = ReplacementPolicy(
      serverVersion: version, readyCount: readyCount, receivesWholeQueue: visitCount >= readyCount)
    var replacedNumbers: [UInt64] = []
    for (index, deliveryCount) in deliveryCounts.enumerated() {
      let delivery = task(index + 1, deliveryCount: deliveryCount, size: size)
      let isReplaced = policy.decideWhetherToReplace(delivery)
      if isReplaced { replacedNumbers.append(delivery.tag.number) }
    }
    return replacedNumbers
  }

  @Test func `in a small queue, all tasks follow a task that was requeued once`() {
    let version = BrokerVersion(major: 4, minor: 0)
    #expect(replaced([0, 0, 0], readyCount: 100, on: version) == [])
    #expect(replaced([0, 1, 0, 0], readyCount: 1000, on: version) == [2, 3, 4])
  }

  @Test func `in a long queue, only tasks are replaced that were requeued twice`() {
    let version = BrokerVersion(major: 4, minor: 0)
    #expect(replaced([1, 2, 1, 4, 0], readyCount: 1001, on: version) == [2, 4])
    #expect(replaced([1, 2, 1, 4, 0], readyCount: 1001, visitCount: .max, on: version) == [2, 3, 4, 5])
  }

  @Test func `large tasks do not follow a task that was requeued`() {
    let version = BrokerVersion(major: 3, minor: 10)
    #expect(replaced([1, 3, 0, 0], size: 6_000_000, readyCount: 4, visitCount: 3, on: version) == [2])
  }

  @Test func `where requeues do not count, a task is replaced after ten failed deliveries`() {
    #expect(replaced([9, 9], readyCount: 2, on: BrokerVersion(major: 4, minor: 3)) == [])
    #expect(replaced([9, 10], readyCount: 2, on: BrokerVersion(major: 4, minor: 3)) == [2])
  }
}
