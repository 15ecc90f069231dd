internal import Glibc

/// A file's path, which may contain any bytes except NUL and need not be UTF-8.
///
/// This module does not use swift-system, whose `FilePath` normalises the slashes in what the user typed. That package
/// would replace only about 100 lines, and would be the first that a build has to fetch. With version 1.8.1, a stripped
/// static program that opens, writes and closes one file is also 274 kB larger than with Glibc alone. It runs 249,000
/// instructions instead of 128,000, where all of `workq --version` takes 245,000 (callgrind, Swift 6.3.1, x86-64).
package struct FilePath: Hashable, Sendable, CustomStringConvertible, ExpressibleByStringLiteral {
  package let bytes: [UInt8]

  package init(bytes: [UInt8]) {
    self.bytes = bytes
  }

  package init(_ text: String) {
    bytes = Array(text.utf8)
  }

  package init(stringLiteral text: String) {
    self.init(text)
  }

  /// The working directory of the process, or nil if that directory was deleted.
  package static var currentDirectory: FilePath? {
    guard let path = unsafe getcwd(nil, 0) else { return nil }
    defer { unsafe free(path) }
    return unsafe FilePath(String(cString: path))
  }

  /// The path as text for messages, in which invalid UTF-8 is replaced.
  package var description: String { String(decoding: bytes, as: UTF8.self) }

  /// The name of the file or directory, without the directories that lead to it.
  package var lastComponent: String {
    String(decoding: bytes.split(separator: UInt8(ascii: "/")).last ?? [], as: UTF8.self)
  }

  /// The parent directory according to the path's text, or nil for "/" and ".".
  package var parent: FilePath? {
    let slash = UInt8(ascii: "/")
    guard self != ".", let nameEnd = bytes.lastIndex(where: { $0 != slash }) else { return nil }
    guard let separator = bytes[...nameEnd].lastIndex(of: slash) else { return "." }
    return separator == 0 ? "/" : FilePath(bytes: Array(bytes[..<separator]))
  }

  /// The bytes with a terminating NUL, for system calls.
  package var cString: [CChar] { bytes.map(CChar.init(bitPattern:)) + [0] }

  package static func + (path: FilePath, text: String) -> FilePath {
    FilePath(bytes: path.bytes + Array(text.utf8))
  }
}
