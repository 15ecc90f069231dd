import Foundation

/// A tmpfs file system of 256 kB, which is unmounted in `deinit`.
public final class SmallDisk {
  /// Whether this process may mount such a file system.
  public static let isPossible: Bool = {
    geteuid() == 0 && (try? SmallDisk()) != nil
  }()

  public let path: String

  public convenience init() throws {
    try self.init(at: ScratchDirectory.uniquePath(prefix: "workq-disk"))
  }

  public init(at path: String) throws {
    self.path = path
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
    try Program("/bin/mount", ["-t", "tmpfs", "-o", "size=256k,mode=700", "workq-test", path]).succeed()
  }

  deinit {
    umount2(path, Int32(MNT_DETACH))
    try? FileManager.default.removeItem(atPath: path)
  }

  public func remount(_ option: String) throws {
    try Program("/bin/mount", ["-o", "remount,\(option)", path]).succeed()
  }

  /// Fills the file system completely.
  public func fill() throws {
    let file = FileHandle(
      fileDescriptor: open("\(path)/full", O_WRONLY | O_CREAT | O_CLOEXEC, 0o600), closeOnDealloc: true)
    let chunk = Data(count: 4096)
    while (try? file.write(contentsOf: chunk)) != nil {}
  }
}
