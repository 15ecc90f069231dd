internal import Glibc
internal import SystemSupport

/// Reads the process's arguments, which need not be UTF-8.
enum RawArguments {
  /// Returns the arguments after the program's name, as strings from which `octets` recovers the original bytes.
  static func strings() -> [String] {
    (1..<Int(CommandLine.argc)).compactMap { index in
      unsafe CommandLine.unsafeArgv[index].map { unsafe String(octets: bytes(at: $0)) }
    }
  }

  /// Returns the bytes of a C string, without its terminator.
  static func bytes(at text: UnsafePointer<CChar>) -> [UInt8] {
    unsafe [UInt8](UnsafeRawBufferPointer(start: text, count: strlen(text)))
  }
}
