internal import Glibc

/// The size of a terminal.
enum Terminal {
  /// The width of the terminal on stdout, in characters; nil without one.
  static var stdoutWidth: Int? { Console.stdoutIsTerminal ? size(of: STDOUT_FILENO).columns : nil }

  /// The width and height of the terminal on a descriptor, in characters.
  static func size(of descriptor: Int32) -> (columns: Int, rows: Int) {
    knownSize(of: descriptor) ?? (80, 24)
  }

  /// Whether a person may see colours there, and a line that changes.
  ///
  /// A container's terminal that nobody looks at has no size: what is written there goes to a log.
  static func hasWindowSize(_ descriptor: Int32) -> Bool { knownSize(of: descriptor) != nil }

  private static func knownSize(of descriptor: Int32) -> (columns: Int, rows: Int)? {
    var size = winsize()
    guard unsafe ioctl(descriptor, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else {
      return nil
    }
    return (Int(size.ws_col), Int(size.ws_row))
  }
}

/// The time of day, in the user's time zone.
enum WallClock {
  /// Seconds since 1970.
  static var secondsSince1970: Int { time(nil) }

  static var localTimeOfDay: String {
    var now = time(nil)
    var parts = unsafe tm()
    unsafe localtime_r(&now, &parts)
    return unsafe joinZeroPadded([parts.tm_hour, parts.tm_min, parts.tm_sec], separator: ":")
  }

  /// Now, in ISO 8601, to the second.
  static var iso8601: String { iso8601(secondsSince1970: secondsSince1970) }

  /// "2026-11-30T09:05:00Z", for seconds since 1970.
  static func iso8601(secondsSince1970 seconds: Int) -> String {
    var (time, parts) = unsafe (time_t(seconds), tm())
    unsafe gmtime_r(&time, &parts)
    let date = unsafe joinZeroPadded([parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday], separator: "-")
    let clock = unsafe joinZeroPadded([parts.tm_hour, parts.tm_min, parts.tm_sec], separator: ":")
    return "\(date)T\(clock)Z"
  }

  /// The seconds since 1970 of a time in ISO 8601 with its zone; nil for other text.
  static func secondsSince1970(iso8601 text: String) -> UInt64? {
    let form = #/(\d{4})-(\d\d)-(\d\d)[T ](\d\d):(\d\d):(\d\d)(?:\.\d+)?(?:Z|([+-])(\d\d):?(\d\d))/#
    guard let match = text.wholeMatch(of: form.asciiOnlyDigits()) else { return nil }
    func number(_ digits: Substring?) -> Int32 { digits.flatMap { Int32($0) } ?? 0 }
    var parts = unsafe tm()
    unsafe (parts.tm_year, parts.tm_mon, parts.tm_mday) = (
      number(match.1) - 1900, number(match.2) - 1, number(match.3)
    )
    unsafe (parts.tm_hour, parts.tm_min, parts.tm_sec) = (number(match.4), number(match.5), number(match.6))
    let offset = Int(number(match.8) * 3600 + number(match.9) * 60)
    return UInt64(exactly: unsafe timegm(&parts) - (match.7 == "-" ? -offset : offset))
  }

  private static func joinZeroPadded(_ numbers: [Int32], separator: String) -> String {
    numbers.map { $0 < 10 ? "0\($0)" : "\($0)" }.joined(separator: separator)
  }
}
