extension Duration {
  private struct Unit {
    let suffix: String
    let milliseconds: Double
  }

  private static let units: [Unit] = [
    Unit(suffix: "ms", milliseconds: 1),
    Unit(suffix: "s", milliseconds: 1000),
    Unit(suffix: "m", milliseconds: 60_000),
    Unit(suffix: "h", milliseconds: 3_600_000),
    Unit(suffix: "d", milliseconds: 86_400_000),
  ]
  /// A parsed duration must be shorter than this, so that its microseconds fit into an `Int64`.
  private static let millisecondsLimit: Double = 1e15

  /// Parses a duration as a user types it, such as `500ms`, `30s`, `1.5m`, `2h`, `1d` or `1h30m`.
  ///
  /// A single number without a unit means seconds. Several parts each need a unit, from the largest to the smallest.
  package init?(argument: String) {
    func isNumeric(_ byte: UInt8) -> Bool { byte.isASCIIDigit || byte == UInt8(ascii: ".") }
    var rest = (argument.utf8.allSatisfy(isNumeric) ? argument + "s" : argument).utf8[...]
    var milliseconds: Double = 0
    var previousUnitLength: Double = .infinity
    while !rest.isEmpty {
      let number = rest.prefix(while: isNumeric)
      let suffix = rest[number.endIndex...].prefix { !isNumeric($0) }
      guard let value = Double(Substring(number)),
        let unit = Self.units.first(where: { $0.suffix.utf8.elementsEqual(suffix) }),
        unit.milliseconds < previousUnitLength
      else { return nil }
      milliseconds += value * unit.milliseconds
      previousUnitLength = unit.milliseconds
      rest = rest[suffix.endIndex...]
    }
    guard milliseconds < Self.millisecondsLimit else { return nil }
    // The product is rounded, because 1.001 * 1000 is a little less than 1001 in floating point.
    self = .microseconds(Int64((milliseconds * 1000).rounded()))
  }

  /// The duration in whole milliseconds, rounded down.
  package var milliseconds: Int64 {
    components.seconds * 1000 + components.attoseconds / 1_000_000_000_000_000
  }

  /// The duration rounded to the nearest millisecond, for passing a time that the user has typed to the broker.
  package var roundedMilliseconds: Int64 { Int64((self / .milliseconds(1)).rounded()) }
}
