internal import SystemSupport

extension Duration {
  /// The duration as the value of an option, exactly and in the largest unit that divides it, such as "90s".
  var optionValue: String {
    let units: KeyValuePairs<String, Int64> = ["d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000]
    for (suffix, length) in units where milliseconds >= length && milliseconds.isMultiple(of: length) {
      return "\(milliseconds / length)\(suffix)"
    }
    return "\(milliseconds)ms"
  }
}
