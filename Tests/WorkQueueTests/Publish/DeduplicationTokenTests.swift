import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct DeduplicationTokenTests {
  private let token = DeduplicationToken(
    queue: "nightly", period: .seconds(43_200), key: nil, body: Array("report".utf8))

  /// Other versions of workq must find the same queues.
  @Test func `names the queues by queue, period and a hash of the body`() {
    // printf body:report | sha256sum
    let stem = "nightly.once.43200000ms.b1a4bae689c7a71ccf4e967197b70223"
    #expect(token.tokenQueue(pair: 1).name == "\(stem).1")
    #expect(token.lockQueue(pair: 2).name == "\(stem).2.lock")
  }

  @Test func `tells apart queues, periods, bodies, and keys from bodies`() {
    let others = [
      DeduplicationToken(queue: "daily", period: .seconds(43_200), key: nil, body: Array("report".utf8)),
      DeduplicationToken(queue: "nightly", period: .seconds(43_201), key: nil, body: Array("report".utf8)),
      DeduplicationToken(queue: "nightly", period: .seconds(43_200), key: nil, body: Array("report ".utf8)),
      DeduplicationToken(queue: "nightly", period: .seconds(43_200), key: Array("report".utf8), body: []),
      DeduplicationToken(queue: "nightly", period: .seconds(43_200), key: nil, body: []), token,
    ]
    #expect(Set(others.map { $0.tokenQueue(pair: 1).name }).count == others.count)
  }

  @Test func `the token is gone before the next run of a schedule with the same period, its queue later`() {
    var task = Message(body: Array("report".utf8))
    task.properties.messageID = "7c1e"
    let message = token.message(for: task)
    #expect(message.properties.expiration == "38880000")
    #expect(message.properties.deliveryMode == .persistent)
    #expect(message.properties.messageID == "7c1e")
    #expect(token.tokenQueue(pair: 1).arguments["x-expires"] == .int64(46_800_000))
    let longest = DeduplicationToken(queue: "q", period: DeduplicationToken.maxPeriod, key: nil, body: [])
    #expect(longest.tokenQueue(pair: 1).arguments["x-expires"] == .int64(DelayQueue.maxDelay.milliseconds))
  }
}

@Suite(.units) struct OncePublisherTests {
  @Test(
    arguments: [
      // Before the task is sent, the publisher tries other queues or another connection.
      (.timedOut, false, 1, false, .tryNextPair), (.unavailable, false, 2, false, .tryNextPair),
      (.locked, false, 3, false, .fail), (.locked, false, 3, true, .restart),
      (.connectionLost, false, 3, false, .restart),
      (.accessRefused, false, 1, false, .restart), (.preconditionFailed, false, 1, true, .fail),
      // Once the task may have been sent, it is left to the next machine unless the user has asked for retries.
      (.timedOut, true, 1, false, .fail), (.connectionLost, true, 1, false, .fail),
      (.connectionLost, true, 1, true, .restart),
      (.unsupported, true, 1, true, .fail),
    ] as [(AMQPError.Kind, Bool, Int, Bool, OncePublisher.Recovery)])
  func `after an error uses other queues, begins again, or fails`(
    kind: AMQPError.Kind, ownsLock: Bool, pair: Int, isRetryEnabled: Bool, expected: OncePublisher.Recovery
  ) {
    let error = AMQPError(kind, operation: "declare queue 'q'", detail: "")
    let recovery = OncePublisher.Recovery(
      after: error, ownsLock: ownsLock, pair: pair, isRetryEnabled: isRetryEnabled)
    #expect(recovery == expected)
  }
}
