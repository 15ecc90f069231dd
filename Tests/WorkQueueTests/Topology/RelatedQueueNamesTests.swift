import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RelatedQueueNamesTests {
  @Test func `the names are those that released versions use`() {
    let names = RelatedQueueNames(of: "mail")
    #expect(names.failedQueue == "mail.failed")
    #expect(names.delayQueue(for: .retry, milliseconds: 10_000, week: nil) == "mail.retry.10000ms")
    #expect(
      names.delayQueue(for: .delay, milliseconds: 5, week: ISOWeek("2026w48")) == "mail.delay.5ms.2026w48")
    #expect(names.legacyDelayQueue(for: .retry, milliseconds: 10_000) == "mail.retry.10000")
    #expect(names.pauseMarker == "mail.worker.0")
    #expect(names.makeRandomName().wholeMatch(of: #/mail\.worker\.[1-9a-f][0-9a-f]{7}/#) != nil)
    #expect(names.tokenQueue(periodMilliseconds: 5, digest: "ab", pair: 2) == "mail.once.5ms.ab.2")
    #expect(names.lockQueue(periodMilliseconds: 5, digest: "ab", pair: 2) == "mail.once.5ms.ab.2.lock")
    #expect(names.flushQueue(number: 3) == "mail.retry.03ms")
  }

  @Test(arguments: [
    "mail", "mail.failed", "mail.retry.10000ms", "mail.retry.10000", "mail.delay.60000ms.2026w48",
  ])
  func `a queue belongs to the work queue in its name`(name: String) {
    #expect(RelatedQueueNames.workQueue(of: name) == "mail")
  }
}
