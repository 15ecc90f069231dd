import Foundation

/// A small file system that can be frozen, so that every write to it blocks, and even SIGKILL does not end the writer.
///
/// It is thawed and unmounted in `deinit`, or by `run-with-broker` if the tests are killed.
public final class FreezableDisk {
  /// Whether this process may mount and freeze such a file system.
  public static let isPossible: Bool = geteuid() == 0 && (try? FreezableDisk().freeze()) != nil

  public let path: String = ScratchDirectory.uniquePath(prefix: "workq-disk")

  public init() throws {
    try run(
      #"trap 'rm "$0.image"' EXIT; truncate -s 32M "$0.image" && mkfs.ext4 -q "$0.image" && "#
        + #"mkdir "$0" && mount -o loop "$0.image" "$0""#)
  }

  deinit {
    try? thaw()
    umount2(path, Int32(MNT_DETACH))
    rmdir(path)
  }

  public func freeze() throws { try run(#"mountpoint -q "$0" && fsfreeze -f "$0""#) }

  public func thaw() throws { try run(#"mountpoint -q "$0" && fsfreeze -u "$0""#) }

  private func run(_ script: String) throws {
    try Program("/bin/sh", ["-c", "PATH=$PATH:/usr/sbin:/sbin; \(script)", path]).succeed()
  }
}
