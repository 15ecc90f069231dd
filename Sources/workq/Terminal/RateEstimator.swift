/// Estimates how fast a count, such as a queue's ready count, has changed over the last seconds.
struct RateEstimator {
  /// The time over which the rate is averaged, so that a single burst does not make the figures jump.
  private static let rateWindow: Duration = .seconds(10)

  private var samples: [(time: Duration, count: UInt32)] = []

  /// Adds a sample, whose `time` must be measured from the same origin as the times of the other samples.
  mutating func addSample(_ count: UInt32, at time: Duration) {
    samples.append((time: time, count: count))
    // A rate needs two samples, so two are kept even if they are further apart than `rateWindow`.
    while samples.count > 2, samples[0].time < time - Self.rateWindow { samples.removeFirst() }
  }

  /// The time from the oldest to the newest sample that is kept.
  var sampledDuration: Duration { samples.last.map { $0.time - samples[0].time } ?? .zero }

  /// The change of the count per second, or nil until there are samples from two different times.
  var ratePerSecond: Double? {
    guard let first = samples.first, let last = samples.last, first.time < last.time else { return nil }
    return (Double(last.count) - Double(first.count)) / ((last.time - first.time) / .seconds(1))
  }
}
