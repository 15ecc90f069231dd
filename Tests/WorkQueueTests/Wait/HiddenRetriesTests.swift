import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests after which outages the broker may hold due retries.
@Suite(.units) struct HiddenRetriesTests {
  private let start = Instant.past + .seconds(1000)

  /// Returns a count with this number of retries that wait for a minute; nil stands for a queue that does not answer.
  private func count(scheduled: UInt32?) -> [Workload] {
    let members = QueueFamily(workQueue: "q", relatedNames: ["q.retry.60000ms"]).members
    let snapshots = zip(members, [0, scheduled]).map { member, count in
      QueueSnapshot(
        member: member,
        status: count.map { Queue.Status(name: member.name, readyCount: $0, consumerCount: 0) },
        error: count == nil ? AMQPError(.unavailable, operation: "inspect", detail: "down") : nil)
    }
    return [
      Workload(
        snapshots: FamilySnapshot(work: snapshots[0], related: Array(snapshots.dropFirst())),
        repliesByQueue: [:])
    ]
  }

  @Test(
    arguments: [(3, 0, 10, true), (3, 2, 10, true), (3, 3, 10, false), (3, 5, 60, true), (0, 0, 600, false)]
      as [(UInt32, UInt32, Int, Bool)])
  func `retries may be hidden if they have become due during an outage`(
    before: UInt32, after: UInt32, seconds: Int, mayBeHidden: Bool
  ) {
    var retries = HiddenRetries()
    retries.record(count(scheduled: before), at: start)
    retries.recordOutage()
    retries.record(count(scheduled: after), at: start + .seconds(seconds))
    #expect(retries.endTime == (mayBeHidden ? start + .seconds(seconds + 200) : .past))
  }

  @Test func `retries that become due while the broker is reachable are not hidden`() {
    var retries = HiddenRetries()
    retries.record(count(scheduled: 3), at: start)
    retries.recordOutage()
    retries.record(count(scheduled: 3), at: start + .seconds(5))
    retries.record(count(scheduled: 0), at: start + .seconds(6))
    #expect(retries.endTime == .past)
  }

  @Test(arguments: [3, 0] as [UInt32]) func `a queue that does not answer is an outage, and not empty`(
    after: UInt32
  ) {
    var retries = HiddenRetries()
    retries.record(count(scheduled: 3), at: start)
    retries.record(count(scheduled: nil), at: start + .seconds(1))
    retries.record(count(scheduled: after), at: start + .seconds(2))
    #expect((retries.endTime != .past) == (after == 0))
  }

  @Test func `a second outage begins the time again`() {
    var retries = HiddenRetries()
    retries.record(count(scheduled: 3), at: start)
    for seconds in [10, 300] {
      retries.recordOutage()
      retries.record(count(scheduled: 0), at: start + .seconds(seconds))
    }
    #expect(retries.endTime == start + .seconds(500))
  }
}
