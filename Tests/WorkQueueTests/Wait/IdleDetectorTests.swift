import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests when a series of counts shows that no task is left.
@Suite(.units) struct IdleDetectorTests {
  /// Returns a count of the queue "q", which has no workers that reply.
  private static func count(ready: UInt32 = 0, consumers: UInt32 = 0) -> IdleDetector.Count {
    let workload = Workload(readyCount: ready, consumerCount: consumers)
    return IdleDetector.Count(time: .past, workloads: [workload], queues: ["q"])
  }

  /// Gives a detector a count every half second, and the search that it asks for, as `QueueWaiter` does.
  ///
  /// `count` gets the time in seconds, and whether the count is a search. The result is the time of the verdict `idle`
  /// and the doubts then, or nil if there is no such verdict within a minute.
  private func play(
    _ count: (_ seconds: Double, _ isSearch: Bool) -> IdleDetector.Count
  ) -> (seconds: Double, doubts: [WaitDoubt])? {
    var detector = IdleDetector()
    for seconds in stride(from: 0.0, to: 60, by: 0.5) {
      for isSearch in [false, true] {
        var next = count(seconds, isSearch)
        next.time = .past + .seconds(1000 + seconds)
        next.isSearch = isSearch
        let verdict = detector.evaluate(next)
        if verdict == .idle { return (seconds, detector.doubts) }
        if verdict == .keepCounting { break }
      }
    }
    return nil
  }

  @Test func `needs empty counts for more than a second`() {
    let result = play { _, _ in Self.count() }
    #expect(result?.seconds == 1.5)
    #expect(result?.doubts == [])
  }

  @Test func `begins again after a count that has a task`() {
    let result = play { seconds, _ in Self.count(ready: seconds == 1 ? 1 : 0) }
    #expect(result?.seconds == 3)
  }

  @Test func `begins again if the last search finds a new queue, even an empty one`() {
    let result = play { seconds, isSearch in
      var count = Self.count()
      let isFound = seconds > 1.5 || (seconds == 1.5 && isSearch)
      if isFound { count.queues.insert("q.retry.1ms") }
      return count
    }
    #expect(result?.seconds == 3)
  }

  @Test func `is not idle while only the search shows a task`() {
    #expect(play { _, isSearch in Self.count(ready: isSearch ? 1 : 0) } == nil)
  }

  @Test func `searches only a few times while tasks trickle in`() {
    var searchCount = 0
    let result = play { seconds, isSearch in
      if isSearch { searchCount += 1 }
      return Self.count(ready: seconds < 50 && seconds.rounded() == seconds ? 1 : 0)
    }
    #expect(result?.seconds == 51)
    #expect(searchCount == 4)
  }

  @Test func `has a doubt about a consumer that has been silent for three seconds`() {
    let result = play { _, _ in Self.count(consumers: 2) }
    #expect(result?.seconds == 4.5)
    #expect(result?.doubts == [.silentConsumers(2, queue: "q")])
  }

  @Test func `counts afresh when a silent consumer has gone`() {
    let result = play { seconds, _ in Self.count(consumers: seconds < 4 ? 1 : 0) }
    #expect(result?.seconds == 5.5)
    #expect(result?.doubts == [])
  }

  @Test func `does not give a consumer up during an alarm`() {
    let result = play { _, _ in
      var count = Self.count(consumers: 1)
      count.hasAlarm = true
      return count
    }
    #expect(result == nil)
  }

  @Test(arguments: [(AMQPError.Kind.accessRefused, 1.5), (.unavailable, 16.5)])
  func `has a doubt about an unreadable registry, which may take a while to recover`(
    kind: AMQPError.Kind, seconds: Double
  ) {
    let error = AMQPError(kind, operation: "read the list of queues", detail: "no")
    let result = play { _, _ in
      var count = Self.count()
      count.searchError = error
      return count
    }
    #expect(result?.seconds == seconds)
    #expect(result?.doubts == [.unreadable(error)])
  }
}
