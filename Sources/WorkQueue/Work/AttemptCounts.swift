/// The attempts of a worker, in numbers.
package struct AttemptCounts: Equatable, Sendable {
  /// Upper bounds of the buckets of run times.
  package static let bucketUpperBounds: [Duration] = [
    .milliseconds(10), .milliseconds(50), .milliseconds(100), .milliseconds(500), .seconds(1), .seconds(5),
    .seconds(10), .seconds(30), .seconds(60), .seconds(300), .seconds(1800), .seconds(3600),
  ]

  package private(set) var startedCount = 0
  /// Those of tasks that were delivered before.
  package private(set) var redeliveredCount = 0
  /// Number of attempts per run time: longer than the bound before, and at most this one; the last has no bound.
  package private(set) var bucketCounts = [Int](repeating: 0, count: bucketUpperBounds.count + 1)
  /// The sum of the run times.
  package private(set) var totalDuration = Duration.zero

  package init() {}

  mutating func recordStart(isRedelivered: Bool) {
    startedCount += 1
    if isRedelivered { redeliveredCount += 1 }
  }

  mutating func recordDuration(_ time: Duration) {
    totalDuration += time
    bucketCounts[Self.bucketUpperBounds.firstIndex { time <= $0 } ?? Self.bucketUpperBounds.count] += 1
  }
}
