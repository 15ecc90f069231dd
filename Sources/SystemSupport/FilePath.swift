internal import Glibc

/// A file's path: any bytes except NUL, not necessarily UTF-8.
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

  /// The directory in which the program runs; nil when it was deleted.
  package static var currentDirectory: FilePath? {
    guard let path = unsafe getcwd(nil, 0) else { return nil }
    defer { unsafe free(path) }
    return unsafe FilePath(String(cString: path))
  }

  /// For messages: invalid UTF-8 is replaced.
  package var description: String { String(decoding: bytes, as: UTF8.self) }

  /// The part after the last slash.
  package var lastComponent: String {
    String(decoding: bytes.split(separator: UInt8(ascii: "/")).last ?? [], as: UTF8.self)
  }

  package var cString: [CChar] { bytes.map(CChar.init(bitPattern:)) + [0] }

  package static func + (path: FilePath, text: String) -> FilePath {
    FilePath(bytes: path.bytes + Array(text.utf8))
  }
}
