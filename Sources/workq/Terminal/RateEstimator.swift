/// A number over the last seconds, such as that of waiting tasks, and how fast it grows.
struct RateEstimator {
  /// Rates are computed over this time, so that one burst does not make the figures jump.
  private static let rateWindow = Duration.seconds(10)

  private var samples: [(time: Duration, number: UInt32)] = []

  /// Adds a sample; `time` counts from any moment, the same for all samples.
  mutating func addSample(_ number: UInt32, at time: Duration) {
    samples.append((time, number))
    // At least two samples, even if they are further apart than that.
    while samples.count > 2, samples[0].time < time - Self.rateWindow { samples.removeFirst() }
  }

  /// The time from the first to the last sample.
  var sampledDuration: Duration { samples.last.map { $0.time - samples[0].time } ?? .zero }

  /// The present growth per second; nil before the second sample.
  var ratePerSecond: Double? {
    guard let first = samples.first, let last = samples.last, first.time < last.time else { return nil }
    return (Double(last.number) - Double(first.number)) / ((last.time - first.time) / .seconds(1))
  }
}
