extension String {
  /// Returns the digits of a number with zeros prepended, so that there are at least `digitCount` of them.
  package func zeroPadded(to digitCount: Int) -> String {
    String(repeating: "0", count: Swift.max(0, digitCount - count)) + self
  }
}
