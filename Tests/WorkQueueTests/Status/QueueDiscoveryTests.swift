import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct QueueDiscoveryTests {
  /// Lets a discovery for the delays of 1, 2 and 4 s run to its end, and returns the retry queues that it has tried.
  ///
  /// The names of workq 1.0 are left out of the result.
  private func triedQueues(
    existing: Set<String>, listed: Set<String> = [], error: AMQPError.Kind = .notFound
  ) -> [String] {
    let family = QueueFamily(
      workQueue: "q", retryDelays: [.seconds(1), .seconds(2), .seconds(4)], registeredNames: listed, now: 0)
    var discovery = QueueDiscovery(families: [family.filtered(byRoles: .retry)])
    var names: [String] = []
    while let name = discovery.remainingNames.first {
      names.append(name)
      let status = Queue.Status(name: name, readyCount: 0, consumerCount: 0)
      let refusal = AMQPError(error, operation: "inspect queue", detail: "refused")
      discovery.record(existing.contains(name) ? .success(status) : .failure(refusal), for: name)
    }
    #expect(Set(names).count == names.count, "the broker logs each missing queue")
    return names.filter { $0.hasSuffix("ms") }.sorted()
  }

  private static func names(_ seconds: Int...) -> [String] { seconds.map { "q.retry.\($0)000ms" } }

  @Test(
    arguments: [
      ([], names(1)), (names(1), names(1, 2)), (names(1, 2), names(1, 2, 4)), (names(2), names(1)),
      (["q.retry.1000"], names(1, 2)),
    ] as [([String], [String])])
  func `guesses names up to the first delay that has no queue`(existing: [String], tried: [String]) {
    #expect(triedQueues(existing: Set(existing)) == tried)
  }

  @Test func `tries a listed queue whatever has become of the guesses`() {
    #expect(triedQueues(existing: [], listed: Set(Self.names(4, 9))) == Self.names(1, 4, 9))
  }

  @Test(
    arguments: [(.unavailable, names(1, 2, 4)), (.accessRefused, names(1))] as [(AMQPError.Kind, [String])])
  func `takes an unavailable queue for an existing one, but not a forbidden queue`(
    error: AMQPError.Kind, tried: [String]
  ) {
    #expect(triedQueues(existing: [], error: error) == tried)
  }
}
