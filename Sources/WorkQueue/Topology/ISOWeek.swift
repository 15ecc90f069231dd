internal import Glibc

/// A week of the ISO 8601 calendar in UTC, which begins on a Monday and belongs to the year of its Thursday.
package struct ISOWeek: Hashable, Comparable, Sendable, CustomStringConvertible {
  private static let secondsPerDay: Int = 86_400
  private static let secondsPerWeek: Int = 7 * 86_400
  /// The year from which `tm_year` counts.
  private static let baseYear: Int32 = 1900

  /// The number of weeks since the week of 1 January 1970, which was a Thursday.
  private let index: Int

  private init(index: Int) {
    self.index = index
  }

  /// Makes the week that contains a moment, which may be before 1970.
  package init(secondsSince1970 seconds: Int) {
    let sinceFirstMonday = seconds + 3 * Self.secondsPerDay
    // Integer division rounds towards zero, but a moment before the first Monday must be rounded down.
    let roundingOffset = sinceFirstMonday < 0 ? Self.secondsPerWeek - 1 : 0
    self.init(index: (sinceFirstMonday - roundingOffset) / Self.secondsPerWeek)
  }

  /// Parses the `description` of a week, and fails for any other text.
  init?(_ text: Substring) {
    let numbers = text.split(separator: "w").compactMap { Int32($0) }
    guard text.utf8.count == "2026w48".utf8.count, numbers.count == 2 else { return nil }
    let year = numbers[0]
    let week = numbers[1]
    // The first week always contains 4 January, and timegm(3) accepts days beyond the end of a month.
    var date = unsafe tm()
    unsafe date.tm_year = year - Self.baseYear
    unsafe date.tm_mday = 4 + 7 * (week - 1)
    self.init(secondsSince1970: unsafe timegm(&date))
    guard description == text else { return nil }
  }

  package static func < (left: ISOWeek, right: ISOWeek) -> Bool { left.index < right.index }

  /// Returns the weeks from `first` to `last`, both included, with the latest week first.
  package static func weeks(from first: ISOWeek, to last: ISOWeek) -> [ISOWeek] {
    (min(first.index, last.index)...last.index).reversed().map(ISOWeek.init(index:))
  }

  /// The year and the number of the week, such as "2026w48".
  package var description: String {
    // Midnight could become the day before, because gmtime_r(3) subtracts leap seconds if the time zone counts them.
    var thursdayNoon = time_t(index * Self.secondsPerWeek + Self.secondsPerDay / 2)
    var date = unsafe tm()
    unsafe gmtime_r(&thursdayNoon, &date)
    let year = unsafe date.tm_year + Self.baseYear
    let week = unsafe date.tm_yday / 7 + 1
    return "\(year)w\(week < 10 ? "0" : "")\(week)"
  }
}
