@unsafe @preconcurrency internal import Glibc
internal import SystemSupport

/// The process's environment.
enum Environment {
  /// All variables as `NAME=VALUE` entries, byte for byte.
  static var all: [[UInt8]] {
    var entries: [[UInt8]] = []
    var next = unsafe environ
    while let entry = unsafe next.pointee {
      entries.append(unsafe RawArguments.bytes(at: entry))
      unsafe next += 1
    }
    return entries
  }

  /// Returns the value of a variable as a path, byte for byte, or nil if the variable is unset or empty.
  static func path(_ name: String) -> FilePath? {
    guard let value = unsafe getenv(name) else { return nil }
    let bytes = unsafe RawArguments.bytes(at: value)
    return bytes.isEmpty ? nil : FilePath(bytes: bytes)
  }

  /// The XDG directory for state that outlives a process, or nil if neither XDG_STATE_HOME nor HOME is set.
  static var stateDirectory: FilePath? {
    Environment.path("XDG_STATE_HOME") ?? Environment.path("HOME").map { $0 + "/.local/state" }
  }

  /// The value of a variable as text, or nil if the variable is unset or empty.
  static subscript(name: String) -> String? { path(name)?.description }
}
