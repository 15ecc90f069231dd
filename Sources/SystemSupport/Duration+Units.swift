extension Duration {
  private struct Unit {
    let suffix: String
    let milliseconds: Double
  }

  /// The units in the order in which they are tried; "ms" comes first because it also ends with "s".
  private static let units: [Unit] = [
    Unit(suffix: "ms", milliseconds: 1),
    Unit(suffix: "s", milliseconds: 1000),
    Unit(suffix: "m", milliseconds: 60_000),
    Unit(suffix: "h", milliseconds: 3_600_000),
    Unit(suffix: "d", milliseconds: 86_400_000),
  ]
  /// A parsed duration must be shorter than this, so that its microseconds fit into an `Int64`.
  private static let millisecondsLimit: Double = 1e15

  /// Parses a duration as a user types it, such as `500ms`, `30s`, `1.5m`, `2h` or `1d`.
  ///
  /// A number without a unit means seconds.
  package init?(argument: String) {
    let unit = Self.units.first { argument.hasSuffix($0.suffix) } ?? Unit(suffix: "", milliseconds: 1000)
    let number = argument.dropLast(unit.suffix.count)
    let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
    guard number.utf8.allSatisfy({ digits.contains($0) || $0 == UInt8(ascii: ".") }),
      let value = Double(number), value * unit.milliseconds < Self.millisecondsLimit
    else { return nil }
    // The product is rounded, because 1.001 * 1000 is a little less than 1001 in floating point.
    self = .microseconds(Int64((value * unit.milliseconds * 1000).rounded()))
  }

  /// The duration in whole milliseconds, rounded down.
  package var milliseconds: Int64 {
    components.seconds * 1000 + components.attoseconds / 1_000_000_000_000_000
  }

  /// The duration rounded to the nearest millisecond, for passing a time that the user has typed to the broker.
  package var roundedMilliseconds: Int64 { Int64((self / .milliseconds(1)).rounded()) }
}
