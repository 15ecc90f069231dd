internal import Glibc

/// Reads, formats and parses calendar times.
///
/// The wall clock can jump, so it is only used for times that are shown or sent, and never for a wait.
enum WallClock {
  /// The year from which `tm_year` counts.
  private static let baseYear: Int32 = 1900

  static var secondsSince1970: Int { time(nil) }

  /// The current time of day in the user's time zone, such as "09:05:00".
  static var localTimeOfDay: String { localTime(secondsSince1970: secondsSince1970).timeOfDay }

  /// Formats a time in the user's time zone, such as "2026-11-30" and "09:05:00".
  static func localTime(secondsSince1970 seconds: Int) -> (date: String, timeOfDay: String) {
    format(seconds, inUTC: false)
  }

  /// The current time in ISO 8601 and UTC, to the second.
  static var iso8601: String { iso8601(secondsSince1970: secondsSince1970) }

  /// Formats a time in ISO 8601 and UTC, such as "2026-11-30T09:05:00Z".
  static func iso8601(secondsSince1970 seconds: Int) -> String {
    let (date, timeOfDay) = format(seconds, inUTC: true)
    return "\(date)T\(timeOfDay)Z"
  }

  private static func format(_ seconds: Int, inUTC: Bool) -> (date: String, timeOfDay: String) {
    var time = time_t(seconds)
    var parts = unsafe tm()
    if inUTC { unsafe gmtime_r(&time, &parts) } else { unsafe localtime_r(&time, &parts) }
    let year = unsafe parts.tm_year + baseYear
    let date = unsafe joinZeroPadded([year, parts.tm_mon + 1, parts.tm_mday], separator: "-")
    let timeOfDay = unsafe joinZeroPadded([parts.tm_hour, parts.tm_min, parts.tm_sec], separator: ":")
    return (date, timeOfDay)
  }

  /// Parses an ISO 8601 time with a time zone, and returns nil for any other text or for a time before 1970.
  ///
  /// This runs for each record of `--jsonl`, where a regular expression would cost more than the rest of the publish.
  static func secondsSince1970(iso8601 text: String) -> UInt64? {
    var scanner = TimeScanner(unread: Array(text.utf8)[...])
    guard let year = scanner.readNumber(digitCount: 4), scanner.skip("-"),
      let month = scanner.readNumber(), scanner.skip("-"),
      let day = scanner.readNumber(), scanner.skip("T") || scanner.skip(" "),
      let hour = scanner.readNumber(), scanner.skip(":"),
      let minute = scanner.readNumber(), scanner.skip(":"),
      let second = scanner.readNumber(), !scanner.skip(".") || scanner.skipDigits(),
      let offsetSeconds = scanner.readZoneOffset(), scanner.unread.isEmpty
    else { return nil }
    var parts = unsafe tm()
    unsafe parts.tm_year = year - baseYear
    unsafe parts.tm_mon = month - 1
    unsafe parts.tm_mday = day
    let midnight = unsafe timegm(&parts)
    // timegm(3) moves a date that does not exist into another month.
    guard unsafe parts.tm_mon == month - 1 else { return nil }
    // ISO 8601 has the leap second 60, and 24:00:00 for the end of a day.
    let secondsOfDay = hour * 3600 + minute * 60 + second
    guard minute < 60, second <= 60, secondsOfDay <= 24 * 3600 else { return nil }
    return UInt64(exactly: midnight + Int(secondsOfDay - offsetSeconds))
  }

  private static func joinZeroPadded(_ numbers: [Int32], separator: String) -> String {
    numbers.map { $0 < 10 ? "0\($0)" : "\($0)" }.joined(separator: separator)
  }
}

/// Reads the parts of an ISO 8601 time from left to right.
private struct TimeScanner {
  private static var digits: ClosedRange<UInt8> { UInt8(ascii: "0")...UInt8(ascii: "9") }

  var unread: ArraySlice<UInt8>

  /// Skips the character if it comes next, and returns whether it did.
  mutating func skip(_ character: Unicode.Scalar) -> Bool {
    guard unread.first == UInt8(ascii: character) else { return false }
    unread = unread.dropFirst()
    return true
  }

  /// Skips the digits that come next, and returns whether there were any.
  mutating func skipDigits() -> Bool {
    let count = unread.prefix { Self.digits.contains($0) }.count
    unread = unread.dropFirst(count)
    return count > 0
  }

  mutating func readNumber(digitCount: Int = 2) -> Int32? {
    var number: Int32 = 0
    for _ in 0..<digitCount {
      guard let digit = unread.popFirst(), Self.digits.contains(digit) else { return nil }
      number = number * 10 + Int32(digit - Self.digits.lowerBound)
    }
    return number
  }

  /// Reads a zone such as "Z", "+01:00" or "-0530", and returns the seconds by which it is ahead of UTC.
  mutating func readZoneOffset() -> Int32? {
    if skip("Z") { return 0 }
    let isBehind = skip("-")
    guard isBehind || skip("+"), let hours = readNumber(), hours < 24 else { return nil }
    _ = skip(":")
    guard let minutes = readNumber(), minutes < 60 else { return nil }
    return (hours * 3600 + minutes * 60) * (isBehind ? -1 : 1)
  }
}
