package import SystemSupport

/// Where a spool is, and how long to wait for its lock.
package struct SpoolOptions {
  /// The directory in which new tasks are stored.
  let directory: FilePath
  /// The directories whose tasks are replayed, in this order.
  let replayedDirectories: [FilePath]
  /// How long to wait for another process that is replaying the spool.
  let lockTimeout: Duration
  /// The system calls, which a test can make fail.
  var disk: Disk = Disk()

  package init(directory: FilePath, replayedDirectories: [FilePath], lockTimeout: Duration) {
    assert(replayedDirectories.last == directory, "the directory of the newest tasks must be replayed last")
    self.directory = directory
    self.replayedDirectories = replayedDirectories
    self.lockTimeout = lockTimeout
  }
}
