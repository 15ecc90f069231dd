import Foundation

/// An ext4 file system on a loop device, which can be frozen, or lose its power.
///
/// It is thawed and unmounted in `deinit`, or by `run-with-broker` if the tests are killed.
public final class LoopDisk {
  /// Whether this process may mount and freeze such a file system.
  public static let isPossible: Bool = geteuid() == 0 && (try? LoopDisk().freeze()) != nil

  public let path: String = ScratchDirectory.uniquePath(prefix: "workq-disk")

  /// The options keep ext4 from writing by itself while `cutPower()` copies the image.
  private static let mount = #"mount -o loop,commit=600,noinit_itable "$0.image" "$0""#

  public init(megabytes: Int = 32) throws {
    try run(
      #"truncate -s \#(megabytes)M "$0.image" && mkfs.ext4 -q "$0.image" && mkdir "$0" && "# + Self.mount)
  }

  deinit {
    try? thaw()
    umount2(path, Int32(MNT_DETACH))
    rmdir(path)
    unlink("\(path).image")
  }

  /// Loses all that is only in the page cache, by mounting a copy of the image; kill the writers first.
  ///
  /// - Throws: An error if a file that was not synced has survived, because such a cut proves nothing.
  public func cutPower() throws {
    try run(
      #"""
      set -e; echo text >"$0/unsynced"
      cp --sparse=always "$0.image" "$0.copy"; umount -l "$0"; mv "$0.copy" "$0.image"; \#(Self.mount)
      [ ! -s "$0/unsynced" ] || { echo "the cut has kept a file that was not synced"; exit 1; }
      """#)
  }

  /// Makes every write block, so that even SIGKILL does not end the writer.
  public func freeze() throws { try run(#"mountpoint -q "$0" && fsfreeze -f "$0""#) }

  public func thaw() throws { try run(#"mountpoint -q "$0" && fsfreeze -u "$0""#) }

  private func run(_ script: String) throws {
    try Program("/bin/sh", ["-c", "PATH=$PATH:/usr/sbin:/sbin; \(script)", path]).succeed()
  }
}
