import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct OnceMarkTests {
  private let mark = OnceMark(
    queue: "nightly", period: .seconds(43_200), key: nil, body: Array("report".utf8))

  /// Other versions of workq must find the same queues.
  @Test func `names the queues by queue, period and a hash of the body`() {
    // printf body:report | sha256sum
    let stem = "nightly.once.43200000ms.b1a4bae689c7a71ccf4e967197b70223"
    #expect(mark.queue(1).name == "\(stem).1")
    #expect(mark.lock(2).name == "\(stem).2.lock")
  }

  @Test func `tells apart queues, periods, bodies, and keys from bodies`() {
    let others = [
      OnceMark(queue: "daily", period: .seconds(43_200), key: nil, body: Array("report".utf8)),
      OnceMark(queue: "nightly", period: .seconds(43_201), key: nil, body: Array("report".utf8)),
      OnceMark(queue: "nightly", period: .seconds(43_200), key: nil, body: Array("report ".utf8)),
      OnceMark(queue: "nightly", period: .seconds(43_200), key: Array("report".utf8), body: []),
      OnceMark(queue: "nightly", period: .seconds(43_200), key: nil, body: []), mark,
    ]
    #expect(Set(others.map { $0.queue(1).name }).count == others.count)
  }

  @Test func `the mark is gone before the next run of a schedule with the same period, its queue later`() {
    var task = Message(body: Array("report".utf8))
    task.properties.messageID = "7c1e"
    let message = mark.message(for: task)
    #expect(message.properties.expiration == "38880000")
    #expect(message.properties.deliveryMode == .persistent)
    #expect(message.properties.messageID == "7c1e")
    #expect(mark.queue(1).arguments["x-expires"] == .int64(46_800_000))
    let longest = OnceMark(queue: "q", period: OnceMark.longestPeriod, key: nil, body: [])
    #expect(longest.queue(1).arguments["x-expires"] == .int64(DelayQueue.longestDelay.milliseconds))
  }
}

@Suite(.units) struct OncePublisherTests {
  @Test(
    arguments: [
      // Before the task is sent: other queues, or another connection.
      (.timedOut, false, 1, false, .otherQueues), (.unavailable, false, 2, false, .otherQueues),
      (.locked, false, 3, false, .fail), (.locked, false, 3, true, .again), (.lost, false, 3, false, .again),
      (.accessRefused, false, 1, false, .again), (.preconditionFailed, false, 1, true, .fail),
      // Afterwards: the next machine tries.
      (.timedOut, true, 1, false, .fail), (.lost, true, 1, false, .fail), (.lost, true, 1, true, .again),
      (.unsupported, true, 1, true, .fail),
    ] as [(AMQPError.Kind, Bool, Int, Bool, OncePublisher.Next)])
  func `after an error uses other queues, begins again, or fails`(
    kind: AMQPError.Kind, ownsLock: Bool, slot: Int, retries: Bool, next: OncePublisher.Next
  ) {
    let error = AMQPError(kind, "declare queue 'q'", "")
    #expect(OncePublisher.Next(after: error, ownsLock: ownsLock, slot: slot, retries: retries) == next)
  }
}
