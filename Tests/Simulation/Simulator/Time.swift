/// A duration, or an instant that is measured from the start of a story.
struct Time: Comparable, Hashable {
  var nanoseconds: Int64

  static let never = Time(nanoseconds: .max)
  static let zero = Time(nanoseconds: 0)
  static func seconds(_ seconds: Double) -> Time { Time(nanoseconds: Int64((seconds * 1e9).rounded())) }
  static func milliseconds(_ milliseconds: Int64) -> Time { Time(nanoseconds: milliseconds * 1_000_000) }

  static func < (lhs: Time, rhs: Time) -> Bool { lhs.nanoseconds < rhs.nanoseconds }
  static func + (lhs: Time, rhs: Time) -> Time { Time(nanoseconds: lhs.nanoseconds &+ rhs.nanoseconds) }
  static func - (lhs: Time, rhs: Time) -> Time { Time(nanoseconds: lhs.nanoseconds &- rhs.nanoseconds) }

  var seconds: Double { Double(nanoseconds) / 1e9 }
}

extension Time {
  /// The number of seconds as a story writes it, without trailing zeros.
  var text: String {
    let (whole, fraction) = nanoseconds.quotientAndRemainder(dividingBy: 1_000_000_000)
    guard fraction != 0 else { return "\(whole)" }
    let digits = String(fraction + 1_000_000_000).dropFirst()
    let trailingZeroCount = digits.reversed().prefix { $0 == "0" }.count
    return "\(whole).\(digits.dropLast(trailingZeroCount))"
  }

  /// Parses a number of seconds.
  init?(_ text: some StringProtocol) {
    guard let seconds = Double(text) else { return nil }
    self = .seconds(seconds)
  }
}
