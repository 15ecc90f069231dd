/// Counts the runs that a worker has started for one queue, and keeps a histogram of their durations for the metrics
/// file.
package struct AttemptCounts: Equatable, Sendable {
  /// The inclusive upper bounds of the histogram's buckets, except for the last bucket, which has no bound.
  package static let bucketUpperBounds: [Duration] = [
    .milliseconds(10), .milliseconds(50), .milliseconds(100), .milliseconds(500), .seconds(1), .seconds(5),
    .seconds(10), .seconds(30), .seconds(60), .seconds(300), .seconds(1800), .seconds(3600),
  ]

  package private(set) var startedCount: Int = 0
  /// The number of started runs whose tasks had been delivered before.
  package private(set) var redeliveredCount: Int = 0
  /// The number of runs in each bucket; unlike in Prometheus's format, the counts are not cumulative.
  package private(set) var bucketCounts: [Int] = Array(repeating: 0, count: bucketUpperBounds.count + 1)
  package private(set) var totalDuration: Duration = .zero

  mutating func recordStart(isRedelivered: Bool) {
    startedCount += 1
    if isRedelivered { redeliveredCount += 1 }
  }

  mutating func recordDuration(_ duration: Duration) {
    totalDuration += duration
    let bucket = Self.bucketUpperBounds.firstIndex { duration <= $0 } ?? Self.bucketUpperBounds.count
    bucketCounts[bucket] += 1
  }
}
