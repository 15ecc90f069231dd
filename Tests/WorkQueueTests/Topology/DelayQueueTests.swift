import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct DelayQueueTests {
  /// The week of 27 November 2026.
  private let week = ISOWeek(secondsSince1970: 1_795_737_600)

  @Test func `a retry waits in a quorum queue that dead-letters at least once and never expires`() {
    let retry = DelayQueue.retry(of: "q", after: .milliseconds(2500))
    #expect(retry.name == "q.retry.2500ms")
    let queue = retry.declaration
    #expect(queue.name == "q.retry.2500ms")
    #expect(queue.isDurable)
    #expect(
      queue.arguments == [
        "x-message-ttl": .int64(2500), "x-dead-letter-exchange": .text(""),
        "x-dead-letter-routing-key": .text("q"), "x-queue-type": .text("quorum"),
        "x-dead-letter-strategy": .text("at-least-once"), "x-overflow": .text("reject-publish"),
      ])
  }

  @Test func `a delayed task waits in a queue of its week that expires after the delay`() {
    let delay = DelayQueue.delay(of: "mail", by: .seconds(90), in: week)
    #expect(delay.name == "mail.delay.90000ms.2026w48")
    #expect(
      delay.declaration.arguments == [
        "x-message-ttl": .int64(90_000), "x-dead-letter-exchange": .text(""),
        "x-dead-letter-routing-key": .text("mail"), "x-queue-type": .text("quorum"),
        "x-dead-letter-strategy": .text("at-least-once"), "x-overflow": .text("reject-publish"),
        "x-expires": .int64(90_000 + 5_184_000_000),
      ])
    #expect(DelayQueue.delay(of: "q", by: .microseconds(1999), in: week).name == "q.delay.1ms.2026w48")
  }

  @Test func `a classic delay queue declares its type, and has no arguments of quorum queues`() {
    #expect(
      DelayQueue.retry(of: "q", after: .seconds(1)).declaration.asClassic.arguments == [
        "x-message-ttl": .int64(1000), "x-dead-letter-exchange": .text(""),
        "x-dead-letter-routing-key": .text("q"), "x-queue-type": .text("classic"),
      ])
  }

  @Test(
    arguments: [
      Duration.milliseconds(1), .seconds(1), .seconds(86_400), .seconds(35 * 86_400),
      .seconds(36 * 86_400), DelayQueue.maxDelay,
    ])
  func `a delay queue does not expire before the delay of a task published in its week ends`(
    delay: Duration
  ) {
    let queue = DelayQueue.delay(of: "q", by: delay, in: week)
    let arguments = queue.declaration.arguments
    #expect(arguments["x-message-ttl"] == .int64(delay.milliseconds))
    guard case .int64(let expires) = arguments["x-expires"] else {
      #expect(queue.week == nil)
      #expect(queue.name == "q.delay.\(delay.milliseconds)ms")
      #expect(delay > .seconds(35 * 86_400))
      return
    }
    let lastPublish = Duration.seconds(7 * 86_400)
    // A publisher's clock may be wrong by weeks.
    #expect(lastPublish + delay + .seconds(50 * 86_400) <= .milliseconds(expires))
    guard case .int64(let expires) = queue.declaration.asClassic.arguments["x-expires"] else { return }
    #expect(lastPublish + delay + .seconds(7 * 86_400) <= .milliseconds(expires))
  }

  @Test(
    arguments: [
      (999, 999), (1000, 1000), (1001, 1010), (90_000, 90_000), (3_599_000, 3_600_000),
      (5_400_000, 5_400_000), (12_345_000, 12_360_000), (259_200_000, 259_200_000),
      (259_200_001, 259_800_000), (5_184_000_001, 5_187_600_000), (31_536_000_001, 31_622_400_000),
      (315_360_000_000, 315_360_000_000),
    ] as [(Int64, Int64)])
  func `delays are rounded up by less than 1 %, and few`(delay: Int64, rounded: Int64) {
    #expect(DelayQueue.roundedDelay(.milliseconds(delay)) == .milliseconds(rounded))
    let queue = DelayQueue.delay(of: "q", by: .milliseconds(delay), in: week)
    #expect(queue.delayMilliseconds == rounded)
    #expect(queue.legacyName == "q.delay.\(delay)")
  }

  @Test func `disables the delivery limit of a failed queue from RabbitMQ 4 on, and not before`() {
    func limit(_ version: BrokerVersion?) -> FieldValue? {
      QueueSetup.failedQueueDeclaration("q.failed", version: version).arguments["x-delivery-limit"]
    }
    #expect(limit(BrokerVersion(major: 3, minor: 10)) == nil)
    #expect(limit(BrokerVersion(major: 3, minor: 13)) == nil)
    #expect(limit(nil) == nil)
    #expect(limit(BrokerVersion(major: 4, minor: 0)) == .int64(-1))
    #expect(limit(BrokerVersion(major: 4, minor: 3)) == .int64(-1))
  }

  @Test(arguments: [
    ("q.retry.10000ms", true), ("q.delay.5000ms.2026w51", true), ("jobs.retry.2", false), ("q", false),
    ("q.retry", false), ("retry.mails", false), ("q.failed", false), ("q.retry.010ms", false),
    ("q.retry.-1ms", false), ("q.retry.315360000001ms", false), ("q.delay.5ms.2026w54", false),
    ("q.delay.5ms.2026w00", false), ("q.delay.5ms.9999w99", false), ("a..b.delay.5ms.1970w01", true),
  ]) func `knows the names of delay queues`(name: String, isDelayQueue: Bool) {
    #expect(DelayQueue.isDelayQueueName(name) == isDelayQueue)
  }

  @Test func `the name of a delay queue says all about it`() {
    let week = ISOWeek(secondsSince1970: 1_609_718_399)
    for queue in [
      DelayQueue.retry(of: "a.b", after: .seconds(10)), .delay(of: "q", by: .seconds(90), in: week),
      .delay(of: "q", by: DelayQueue.maxDelay, in: week),
    ] {
      #expect(DelayQueue(name: queue.name) == queue)
    }
  }
}
