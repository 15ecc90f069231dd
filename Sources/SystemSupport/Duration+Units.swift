extension Duration {
  private static let units: [(suffix: String, milliseconds: Double)] = [
    ("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000),
  ]

  /// A duration as it is typed: `500ms`, `30s`, `1.5m`, `2h`, `1d`; a bare number is seconds.
  package init?(argument: String) {
    let unit = Self.units.first { argument.hasSuffix($0.suffix) } ?? ("", 1000)
    let number = argument.dropLast(unit.suffix.count)
    guard number.utf8.allSatisfy({ (0x30...0x39).contains($0) || $0 == UInt8(ascii: ".") }),
      let value = Double(number), value * unit.milliseconds < 1e15
    else { return nil }
    // Rounded, because 1.001 * 1000 is a little less than 1001.
    self = .microseconds(Int64((value * unit.milliseconds * 1000).rounded()))
  }

  /// Whole milliseconds, rounded down.
  package var milliseconds: Int64 {
    components.seconds * 1000 + components.attoseconds / 1_000_000_000_000_000
  }

  /// Whole milliseconds, rounded, as a time that a user has typed for the broker.
  package var roundedMilliseconds: Int64 { Int64((self / .milliseconds(1)).rounded()) }
}
