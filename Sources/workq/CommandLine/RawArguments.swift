internal import Glibc
internal import SystemSupport

/// The command line, whose arguments need not be UTF-8.
enum RawArguments {
  /// The arguments after the program's name.
  static func strings() -> [String] {
    (1..<Int(CommandLine.argc)).compactMap { index in
      unsafe CommandLine.unsafeArgv[index].map { unsafe String(octets: bytes(at: $0)) }
    }
  }

  /// The bytes of a C string.
  static func bytes(at text: UnsafePointer<CChar>) -> [UInt8] {
    unsafe [UInt8](UnsafeRawBufferPointer(start: text, count: strlen(text)))
  }
}

/// Hides passwords from our command line in ps(1) and /proc/PID/cmdline.
enum ArgumentScrubber {
  /// Overwrites the passwords of URLs among the arguments, from the colon behind the user to the last "@".
  ///
  /// They were readable before, for a moment, which is why there is a warning, too.
  static func hidePasswords() {
    for index in 1..<Int(CommandLine.argc) {
      guard let argument = unsafe CommandLine.unsafeArgv[index] else { continue }
      for position in passwordRange(in: unsafe RawArguments.bytes(at: argument)) {
        unsafe argument[position] = CChar(UInt8(ascii: "x"))
      }
    }
  }

  /// The place of the passwords in an argument; empty when it has none.
  static func passwordRange(in argument: [UInt8]) -> Range<Int> {
    let none = 0..<0
    guard let end = argument.lastIndex(of: UInt8(ascii: "@")),
      let scheme = argument.firstRange(of: Array("://".utf8)),
      let colon = argument[scheme.upperBound...].firstIndex(of: UInt8(ascii: ":")), colon < end
    else { return none }
    let name = String(decoding: argument[..<scheme.lowerBound].suffix(5), as: UTF8.self).lowercased()
    return name.hasSuffix("amqp") || name.hasSuffix("amqps") ? colon + 1..<end : none
  }
}

extension String {
  /// The text without the passwords of brokers' URLs, which may be in an argument that is reported.
  var withoutPasswords: String {
    guard utf8.contains("://".utf8) else { return self }
    return replacing(#/(?i)(amqps?:\/\/[^:\s]*:)\S+@/#) { "\($0.1)xxx@" }
  }
}
