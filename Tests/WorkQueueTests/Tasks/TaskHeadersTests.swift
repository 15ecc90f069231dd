import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TaskHeadersTests {
  private func delivery(
    headers: FieldTable? = nil, exchange: String = "", routingKey: String = "q",
    _ change: (inout Message.Properties) -> Void = { _ in }
  ) -> Delivery {
    var properties = Message.Properties()
    properties.headers = headers
    change(&properties)
    return Delivery(
      tag: Delivery.Tag(session: 1, number: 1), isRedelivered: false, exchange: exchange,
      routingKey: routingKey, message: Message(body: [1, 0, 2], properties: properties))
  }

  /// The copy of a task after a failure.
  private func copy(
    _ delivery: Delivery, _ outcome: RunResult = .exited(3), attempts: Int = 1, stderr: [UInt8] = [],
    after seconds: UInt64 = 0
  ) -> Message {
    let task = HeldTask(delivery, from: TaskQueue("q"), at: .now)
    task.beginAttempt(number: 1, attempt: attempts, at: .now)
    let line = outcome == .exited(3) ? ResultLine(exitStatus: 3, reason: "why") : nil
    let result = AttemptResult(of: task, runResult: outcome, line: line, stderr: StderrExcerpt(tail: stderr))
    return delivery.copy(after: result, on: "here", at: 1_700_000_000 + seconds)
  }

  @Test(
    arguments: [
      (nil, 1), ([:], 1), ([TaskHeaders.attempts: .int64(3)], 4), ([TaskHeaders.attempts: .int32(3)], 4),
      ([TaskHeaders.attempts: .uint8(3)], 4), ([TaskHeaders.attempts: .int8(-3)], 1),
      ([TaskHeaders.attempts: .text("3")], 1), ([TaskHeaders.attempts: .uint64(.max)], 1 << 32),
      ([TaskHeaders.attempts: .int64(.max)], 1 << 32), (["x-delivery-count": .int64(2)], 1),
      (["x-delivery-count": .int64(2), TaskHeaders.attempts: .int64(3)], 4),
      ([TaskHeaders.attempts: .int16(1)], 2), ([TaskHeaders.attempts: .uint16(1)], 2),
      ([TaskHeaders.attempts: .uint32(1)], 2), ([TaskHeaders.attempts: .void], 1),
    ] as [(FieldTable?, Int)])
  func `counts runs, and not deliveries, as attempts`(headers: FieldTable?, attempt: Int) {
    #expect(delivery(headers: headers).attempt == attempt)
  }

  @Test func `the copy of a failed task keeps its body and properties, and adds failure headers`() {
    let original = delivery(headers: ["mine": .text("kept")]) { properties in
      properties.messageID = "id"
      properties.priority = 3
      properties.deliveryMode = .transient
      properties.contentType = "text/plain"
      properties.timestamp = 5
      properties.replyTo = "back"
    }
    let copy = copy(original, attempts: 2)
    #expect(copy.body == [1, 0, 2])
    var expected = original.message.properties
    expected.headers = [
      "mine": .text("kept"), TaskHeaders.attempts: .int64(2), TaskHeaders.reason: .text("why"),
      TaskHeaders.exitStatus: .int64(3), TaskHeaders.firstFailure: .timestamp(1_700_000_000),
      TaskHeaders.lastFailure: .timestamp(1_700_000_000), TaskHeaders.host: .text("here"),
      TaskHeaders.firstError: .text("why"), TaskHeaders.queue: .text("q"),
    ]
    #expect(copy.properties == expected)
  }

  @Test func `a copy omits the broker's headers, CC, BCC, the user ID and the expiration`() {
    let names = [
      "x-death", "x-first-death-queue", "x-first-death-reason", "x-first-death-exchange",
      "x-last-death-queue", "x-delivery-count", "x-acquired-count", "CC", "BCC",
    ]
    let headers = FieldTable(entries: names.map { .init(name: $0, value: .int64(1)) })
    let copy = copy(
      delivery(headers: headers) {
        $0.userID = "someone"
        $0.expiration = "1000"
      })
    for name in names { #expect(copy.properties.headers?[name] == nil) }
    #expect(copy.properties.userID == nil)
    #expect(copy.properties.expiration == nil)
  }

  /// The digest is that of the latest release, whose workers must understand the claims of this version.
  @Test func `a replacement keeps the delivery time, so that a claim still matches it`() {
    let original = delivery(headers: [TaskHeaders.deliveryTime: .int64(1000), "z": .text("last")]) {
      $0.messageID = "id"
      $0.timestamp = 5
      $0.deliveryMode = .persistent
    }
    let replacement = TaskPublish(
      for: HeldTask(original, from: TaskQueue("q"), at: .now), to: .replacement(recordedStarts: 1),
      options: Worker.Options(), on: BrokerVersion(major: 4, minor: 4), at: .now)
    for message in [original.message, replacement.message, original.copy(forTailOf: "q")] {
      #expect(delivery { $0 = message.properties }.claimDigest(in: "q") == "1761fdcb9f36fa727622c89910776063")
    }
  }

  @Test func `a replacement keeps the task, records its starts and omits the broker's headers`() {
    let headers: FieldTable = [
      "mine": .text("kept"), "x-delivery-count": .int64(12), TaskHeaders.attempts: .int64(2),
      TaskHeaders.starts: .int64(1),
    ]
    let original = delivery(headers: headers, exchange: "images", routingKey: "cat") { properties in
      properties.messageID = "id"
      properties.priority = 3
      properties.timestamp = 5
      properties.userID = "someone"
      properties.expiration = "1000"
    }
    let copy = original.replacement(in: "q", starts: 2)
    var expected = original.message.properties
    expected.userID = nil
    expected.headers = [
      "mine": .text("kept"), TaskHeaders.attempts: .int64(2), TaskHeaders.starts: .int64(2),
      TaskHeaders.exchange: .text("images"), TaskHeaders.routingKey: .text("cat"),
    ]
    #expect(copy.body == original.message.body)
    #expect(copy.properties == expected)
  }

  @Test func `the copy of a task that was delivered says so, also without a recorded start`() {
    let copy = delivery(headers: delivery().replacement(in: "q", starts: 0).properties.headers)
    #expect(copy.history == DeliveryHistory(headers: [TaskHeaders.starts: .int64(0)]))
    #expect(copy.history.wasDeliveredBefore)
  }

  @Test func `a parked task that another program brings back has all its attempts again`() {
    let headers: FieldTable = [
      "mine": .text("kept"), "x-delivery-count": .int64(1), TaskHeaders.attempts: .int64(5),
      TaskHeaders.starts: .int64(5), TaskHeaders.reason: .text("for a worker of the failed queue"),
    ]
    #expect(delivery(headers: headers).resettingAttemptsIfParked.attempt == 6)
    var parked = headers
    parked[TaskHeaders.isParked] = .boolean(true)
    let task = delivery(headers: parked).resettingAttemptsIfParked
    #expect(
      task.message.properties.headers == [
        "mine": .text("kept"), "x-delivery-count": .int64(1),
        TaskHeaders.reason: .text("for a worker of the failed queue"),
      ])
  }

  @Test func `a copy omits recorded starts when a run has ended, but not when the workers died`() {
    let task = delivery(headers: [TaskHeaders.starts: .int64(5)])
    #expect(copy(task).properties.headers?[TaskHeaders.starts] == nil)
    let died = copy(task, .workersDied(startCount: 5))
    #expect(died.properties.headers?[TaskHeaders.starts] == .int64(5))
  }

  @Test func `a second failure keeps the time of the first, and replaces the other failure headers`() {
    let once = copy(delivery(), .signalled(11), stderr: Array("segfault".utf8))
    #expect(once.properties.headers?[TaskHeaders.signal] == .int64(11))
    #expect(once.properties.headers?[TaskHeaders.exitStatus] == nil)
    #expect(once.properties.headers?[TaskHeaders.stderr] == .text("segfault"))
    let second = delivery(headers: once.properties.headers)
    let twice = copy(second, .timedOut(.seconds(1)), attempts: 2, after: 60)
    #expect(twice.properties.headers?[TaskHeaders.firstFailure] == .timestamp(1_700_000_000))
    #expect(twice.properties.headers?[TaskHeaders.lastFailure] == .timestamp(1_700_000_060))
    for name in [TaskHeaders.signal, TaskHeaders.exitStatus, TaskHeaders.stderr] {
      #expect(twice.properties.headers?[name] == nil)
    }
  }

  @Test func `a long first error loses its middle between characters, and still equals the same last error`()
    throws
  {
    let stderr = Array("start \(String(repeating: "€", count: 300)) end".utf8)
    let once = copy(delivery(), stderr: stderr)
    let text = try #require(once.properties.headers?[TaskHeaders.firstError]?.text)
    #expect(text.wholeMatch(of: /why: start €+…€+ end/) != nil, "\(text)")
    #expect((250...259).contains(text.utf8.count))
    let twice = copy(delivery(headers: once.properties.headers), attempts: 2, stderr: stderr)
    #expect(FirstError.distinctText(in: twice.properties.headers) == nil)
  }

  @Test func `a task that has first failed under an earlier release gets no first error`() {
    let task = delivery(headers: [TaskHeaders.firstFailure: .timestamp(1), TaskHeaders.attempts: .int64(1)])
    #expect(copy(task, attempts: 2).properties.headers?[TaskHeaders.firstError] == nil)
  }

  @Test func `a copy keeps the exchange and routing key of the task's first publication`() {
    let first = delivery(exchange: "images", routingKey: "cat")
    #expect(first.origin == ("images", "cat"))
    let back = delivery(headers: copy(first).properties.headers)
    #expect(back.origin == ("images", "cat"))
    #expect(copy(delivery()).properties.headers?[TaskHeaders.exchange] == nil)
  }

  @Test func `a copy without details omits stderr and reason, and keeps the attempts and the body`() throws {
    let copy = TaskPublish(
      of: HeldTask(delivery(), from: TaskQueue("q"), at: .now), message: copy(delivery(), stderr: [65]),
      to: .failedQueue,
      queue: "q.failed")
    #expect(copy.message.properties.headers?[TaskHeaders.stderr] == .text("A"))
    let other = try #require(copy.withoutOptionalHeaders)
    #expect(other.withoutOptionalHeaders == nil)
    #expect(other.message.properties.headers?[TaskHeaders.stderr] == nil)
    #expect(other.message.properties.headers?[TaskHeaders.reason] == nil)
    #expect(other.message.properties.headers?[TaskHeaders.firstError] == nil)
    #expect(other.message.properties.headers?[TaskHeaders.attempts] != nil)
    #expect(other.message.body == copy.message.body)
  }
}
