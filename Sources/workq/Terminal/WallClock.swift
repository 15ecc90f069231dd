internal import Glibc

/// Reads, formats and parses calendar times.
///
/// The wall clock can jump, so it is only used for times that are shown or sent, and never for a wait.
enum WallClock {
  /// The year from which `tm_year` counts.
  private static let baseYear: Int32 = 1900

  static var secondsSince1970: Int { time(nil) }

  /// The current time of day in the user's time zone, such as "09:05:00".
  static var localTimeOfDay: String {
    var now = time(nil)
    var parts = unsafe tm()
    unsafe localtime_r(&now, &parts)
    return unsafe joinZeroPadded([parts.tm_hour, parts.tm_min, parts.tm_sec], separator: ":")
  }

  /// The current time in ISO 8601 and UTC, to the second.
  static var iso8601: String { iso8601(secondsSince1970: secondsSince1970) }

  /// Formats a time in ISO 8601 and UTC, such as "2026-11-30T09:05:00Z".
  static func iso8601(secondsSince1970 seconds: Int) -> String {
    var time = time_t(seconds)
    var parts = unsafe tm()
    unsafe gmtime_r(&time, &parts)
    let year = unsafe parts.tm_year + baseYear
    let date = unsafe joinZeroPadded([year, parts.tm_mon + 1, parts.tm_mday], separator: "-")
    let timeOfDay = unsafe joinZeroPadded([parts.tm_hour, parts.tm_min, parts.tm_sec], separator: ":")
    return "\(date)T\(timeOfDay)Z"
  }

  /// Parses an ISO 8601 time with a time zone, and returns nil for any other text or for a time before 1970.
  static func secondsSince1970(iso8601 text: String) -> UInt64? {
    let form = #/(\d{4})-(\d\d)-(\d\d)[T ](\d\d):(\d\d):(\d\d)(?:\.\d+)?(?:Z|([+-])(\d\d):?(\d\d))/#
    guard let match = text.wholeMatch(of: form.asciiOnlyDigits()) else { return nil }
    func number(_ digits: Substring?) -> Int32 { digits.flatMap { Int32($0) } ?? 0 }
    let (_, year, month, day, hour, minute, second, offsetSign, offsetHours, offsetMinutes) = match.output
    var parts = unsafe tm()
    unsafe parts.tm_year = number(year) - baseYear
    unsafe parts.tm_mon = number(month) - 1
    unsafe parts.tm_mday = number(day)
    let midnight = unsafe timegm(&parts)
    // timegm(3) moves a date that does not exist into another month.
    guard unsafe parts.tm_mon == number(month) - 1 else { return nil }
    // ISO 8601 has the leap second 60, and 24:00:00 for the end of a day.
    let secondsOfDay = Int(number(hour) * 3600 + number(minute) * 60 + number(second))
    guard number(minute) < 60, number(second) <= 60, secondsOfDay <= 24 * 3600 else { return nil }
    guard number(offsetHours) < 24, number(offsetMinutes) < 60 else { return nil }
    let offsetSeconds = Int(number(offsetHours) * 3600 + number(offsetMinutes) * 60)
    let localSeconds = midnight + secondsOfDay
    return UInt64(exactly: offsetSign == "-" ? localSeconds + offsetSeconds : localSeconds - offsetSeconds)
  }

  private static func joinZeroPadded(_ numbers: [Int32], separator: String) -> String {
    numbers.map { $0 < 10 ? "0\($0)" : "\($0)" }.joined(separator: separator)
  }
}
