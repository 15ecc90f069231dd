import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct DeliveryHistoryTests {
  private func history(returns: Int64? = nil, starts: Int64? = nil) -> DeliveryHistory {
    var headers = FieldTable()
    headers["x-delivery-count"] = returns.map { .int64($0) }
    headers[TaskHeaders.starts] = starts.map { .int64($0) }
    return DeliveryHistory(headers: headers, isRedelivered: returns ?? 0 > 0)
  }

  /// RabbitMQ 4.3 leaves the count of another queue in the headers of a task that it has dead-lettered.
  @Test func `a first delivery has no delivery count, whatever its headers say`() {
    let history = DeliveryHistory(headers: ["x-delivery-count": .int64(19)])
    #expect(history.deliveryCount == 0)
    #expect(!history.mustNotBeRequeued)
  }

  @Test(arguments: [(9, 1, 0), (2, 2, 2), (1, 3, 1)] as [(Int64, Int64, Int)])
  func `a delivery count above the acquired count has come with the task, and is no failure`(
    deliveryCount: Int64, acquiredCount: Int64, failures: Int
  ) {
    let headers: FieldTable = [
      "x-delivery-count": .int64(deliveryCount), "x-acquired-count": .int64(acquiredCount),
    ]
    #expect(DeliveryHistory(headers: headers, isRedelivered: true).failedDeliveryCount == failures)
  }

  @Test(
    arguments: [(1, 4, false), (1, 5, true), (nil, 5, false), (0, 7, false), (19, nil, false)]
      as [(Int64?, Int64?, Bool)])
  func `a task counts as killing its workers when it was requeued with 5 recorded starts`(
    returns: Int64?, starts: Int64?, hasKilled: Bool
  ) {
    #expect(history(returns: returns, starts: starts).isPoison == hasKilled)
  }

  @Test(
    arguments: [(3, nil, false), (4, nil, true), (nil, 1, true), (nil, nil, false)]
      as [(Int64?, Int64?, Bool)])
  func `a task must not be requeued after 4 requeues or with a recorded start`(
    returns: Int64?, starts: Int64?, mustNotReturn: Bool
  ) {
    #expect(history(returns: returns, starts: starts).mustNotBeRequeued == mustNotReturn)
  }

  @Test(arguments: [FieldValue.text("10"), .int64(-10), .void, .boolean(true)])
  func `treats an invalid delivery or start count as absent`(value: FieldValue) {
    let history = DeliveryHistory(
      headers: ["x-delivery-count": value, TaskHeaders.starts: value], isRedelivered: true)
    #expect((history.deliveryCount, history.recordedStarts) == (0, 0))
  }

  private func history(returns: Int64, starts: Int64? = nil) -> DeliveryHistory {
    var headers: FieldTable = ["x-delivery-count": .int64(returns)]
    headers[TaskHeaders.starts] = starts.map { .int64($0) }
    return DeliveryHistory(headers: headers, isRedelivered: true)
  }

  @Test(
    arguments: [
      ("3.13", 15, nil, true), ("3.13", 0, 4, false), ("3.13", 0, 5, true), ("3.13", 1, nil, true),
      ("4.0", 0, nil, false), ("4.2", 1, nil, true), ("4.3", 19, 3, true), ("4.3", 9, 4, false),
    ] as [(String, Int64, Int64?, Bool)])
  func `replaces an inspected task when another counted requeue is unsafe`(
    version: String, returns: Int64, starts: Int64?, isReplaced: Bool
  ) {
    let version = BrokerVersion(serverVersion: "RabbitMQ \(version).1")
    #expect(history(returns: returns, starts: starts).mustBeReplaced(on: version) == isReplaced)
  }

  @Test func `replaces no task when the broker is not RabbitMQ`() {
    #expect(!history(returns: 15).mustBeReplaced(on: BrokerVersion(serverVersion: "LavinMQ 2.0.0")))
  }
}
