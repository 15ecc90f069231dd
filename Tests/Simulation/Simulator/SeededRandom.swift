import Glibc

/// A SplitMix64 generator, whose numbers depend only on its seed.
struct SeededRandom: RandomNumberGenerator {
  /// The kinds of objects that have generators of their own.
  enum Purpose: UInt64 {
    case connection = 1
    case channel = 2
    case taskRun = 3
    case broker = 4
  }

  private var state: UInt64

  init(_ seed: UInt64) { state = seed }

  /// Creates the generator of one object, whose numbers stay the same when a story gains or loses other objects.
  init(_ seed: UInt64, for purpose: Purpose, number: Int = 0) {
    state = (seed &* 0x9e37_79b9_7f4a_7c15) ^ (purpose.rawValue << 32) ^ UInt64(truncatingIfNeeded: number)
    _ = next()
  }

  mutating func next() -> UInt64 {
    state &+= 0x9e37_79b9_7f4a_7c15
    var z = state
    z = (z ^ z >> 30) &* 0xbf58_476d_1ce4_e5b9
    z = (z ^ z >> 27) &* 0x94d0_49bb_1331_11eb
    return z ^ z >> 31
  }

  mutating func nextInt(below count: Int) -> Int { Int(next() % UInt64(count)) }

  /// Returns a number that is at least 0 and less than 1.
  mutating func nextFraction() -> Double { Double(next() >> 11) / Double(1 << 53) }

  /// Returns true with the given probability; a probability of 0 draws no number.
  mutating func roll(_ probability: Double) -> Bool {
    guard probability > 0 else { return false }
    return nextFraction() < probability
  }

  mutating func pick<Value>(_ values: [Value]) -> Value { values[nextInt(below: values.count)] }

  /// Returns a time in a range, in which all orders of magnitude are equally likely.
  mutating func nextTime(in range: ClosedRange<Time>) -> Time {
    guard range.lowerBound < range.upperBound else { return range.lowerBound }
    let low = log(Double(max(1, range.lowerBound.nanoseconds)))
    let high = log(Double(range.upperBound.nanoseconds))
    return Time(nanoseconds: Int64(exp(low + nextFraction() * (high - low))))
  }
}
