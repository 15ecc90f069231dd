import Foundation

/// A new, empty directory that every user may read, and that is removed with its contents in `deinit`.
///
/// Keep the object in a variable or a property for as long as its path is in use.
public final class ScratchDirectory: Sendable {
  public let path: String
  public var url: URL { URL(filePath: path) }

  /// Creates a directory below TMPDIR.
  public convenience init() throws {
    try self.init(prefix: "workq-test")
  }

  init(prefix: String, in parent: URL = FileManager.default.temporaryDirectory) throws {
    path = ScratchDirectory.uniquePath(prefix: prefix, in: parent)
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    guard chmod(path, 0o755) == 0 else { throw POSIXError(.EIO) }
  }

  deinit {
    try? FileManager.default.removeItem(atPath: path)
  }

  /// Creates a directory in memory if possible, because thousands of syncs are slow on a disk, and wear it out.
  ///
  /// A spool also needs such a directory to be silent in a container, where TMPDIR is on an overlay file system.
  public static func inMemory() throws -> ScratchDirectory {
    let files = FileManager.default
    let memory = "/dev/shm"
    let parent = files.isWritableFile(atPath: memory) ? URL(filePath: memory) : files.temporaryDirectory
    return try ScratchDirectory(prefix: "workq-test", in: parent.resolvingSymlinksInPath())
  }

  /// Returns a path at which nothing exists yet.
  ///
  /// `run-with-broker` finds mounts and tmux servers that were left behind by the prefixes "workq-disk" and "workq-tmux".
  static func uniquePath(prefix: String, in parent: URL = FileManager.default.temporaryDirectory) -> String {
    parent.appending(path: "\(prefix)-\(UUID().uuidString)").path
  }

  /// Returns the names in a subdirectory, sorted.
  public func names(in directory: String) throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: "\(path)/\(directory)").sorted()
  }

  public func bytes(_ name: String) throws -> [UInt8] {
    Array(try Data(contentsOf: URL(filePath: "\(path)/\(name)")))
  }

  public func write(_ bytes: [UInt8], to name: String) throws {
    try Data(bytes).write(to: URL(filePath: "\(path)/\(name)"))
  }

  /// Returns the permission bits of a file.
  public func mode(_ name: String) throws -> Int? {
    try FileManager.default.attributesOfItem(atPath: "\(path)/\(name)")[.posixPermissions] as? Int
  }
}
