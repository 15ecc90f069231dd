/// Hides the passwords in workq's own command line from ps(1) and /proc/PID/cmdline.
enum ArgumentScrubber {
  /// Overwrites the passwords of AMQP URLs in the process's arguments.
  ///
  /// Other users can read a password until this has run, so `ConnectionSettings` also warns about a password in
  /// `--url`.
  static func hidePasswords() {
    for index in 1..<Int(CommandLine.argc) {
      guard let argument = unsafe CommandLine.unsafeArgv[index] else { continue }
      unsafe hidePasswords(in: argument)
    }
  }

  /// Overwrites the passwords of AMQP URLs in a C string.
  static func hidePasswords(in text: UnsafeMutablePointer<CChar>) {
    guard let range = unsafe passwordRange(in: RawArguments.bytes(at: text)) else { return }
    for position in range { unsafe text[position] = CChar(UInt8(ascii: "x")) }
  }

  /// Returns the range from after the colon that follows the first user name to the last `@`, or nil if the argument
  /// has no AMQP URL with a password.
  ///
  /// In a list of URLs, this single range covers all passwords.
  static func passwordRange(in argument: [UInt8]) -> Range<Int>? {
    guard let atSign = argument.lastIndex(of: UInt8(ascii: "@")),
      let schemeSeparator = argument.firstRange(of: Array("://".utf8)),
      let colon = argument[schemeSeparator.upperBound...].firstIndex(of: UInt8(ascii: ":")), colon < atSign
    else { return nil }
    // An option may stand directly before the scheme, as in `-uamqp://`.
    let schemeBytes = argument[..<schemeSeparator.lowerBound].suffix("amqps".utf8.count)
    let scheme = String(decoding: schemeBytes, as: UTF8.self).lowercased()
    guard scheme.hasSuffix("amqp") || scheme.hasSuffix("amqps") else { return nil }
    return (colon + 1)..<atSign
  }
}

extension String {
  /// This argument with "URL" in the place of its AMQP URLs, for a suggested command; a query can have a password, too.
  var withURLPlaceholder: String { replacing(#/(?is)amqps?:\/\/.*/#, with: "URL") }

  /// The text with the passwords of AMQP URLs masked, for messages that may quote an argument.
  var withoutPasswords: String {
    guard utf8.contains("://".utf8) || utf8.contains("password=".utf8) else { return self }
    // The parameter is the password of a key file. A final quotation mark belongs to the message.
    return replacing(#/(?i)(amqps?:\/\/[^:\s]*:)\S+@/#) { "\($0.1)xxx@" }
      .replacing(#/([?&]password=)[^&\s]*[^&\s']/#) { "\($0.1)xxx" }
  }
}
