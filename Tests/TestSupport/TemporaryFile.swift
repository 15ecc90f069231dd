import Foundation

/// A file that only its owner can read, removed in `deinit`.
public final class TemporaryFile {
  private let url: URL
  public var path: String { url.path }

  public init(_ text: String) throws {
    url = Self.freshURL
    try Data(text.utf8).write(to: url)
    guard chmod(url.path, 0o600) == 0 else { throw POSIXError(.EIO) }
  }

  /// Creates an executable file.
  ///
  /// A separate process writes the file. If this process had it open for writing, a child that another thread has just
  /// forked could still hold the descriptor, and executing the file would fail with ETXTBSY.
  public init(executable text: String) throws {
    url = Self.freshURL
    try Program("/bin/sh", ["-c", #"cat >"$0" && chmod 700 "$0""#, url.path]).succeed(input: Array(text.utf8))
  }

  private static var freshURL: URL {
    URL(filePath: ScratchDirectory.uniquePath(prefix: "workq-test"))
  }

  deinit {
    try? FileManager.default.removeItem(at: url)
  }
}
