internal import Glibc
internal import SystemSupport

/// Finds out whether another worker of a queue has recently crashed on this machine while it had redelivered tasks.
///
/// A classic queue sets the redelivered flag whatever the reason, even after `workq peek` or an orderly shutdown, so
/// the flag is no evidence of a crash. A worker that gets such a task therefore creates a marker file and locks it with
/// flock(2), and removes it when it exits in order. A crash leaves the file unlocked. The first worker to find it
/// renames it to `dead-TIME`, which tells all other workers when the crash was discovered.
struct CrashMarker: ~Copyable {
  private static let cacheTimeToLive: Duration = .seconds(1)
  private static let deadPrefix: String = "dead-"

  private let directory: FilePath?
  private let disk: Disk
  private var ownFile: Disk.OpenFile?
  private var cachedResult: (mayHaveCrashed: Bool, expiry: Instant)?

  /// Creates a marker for the directory of one work queue, which is nil where no file would outlive a crash.
  init(in directory: FilePath?, disk: Disk = Disk()) {
    self.directory = directory
    self.disk = disk
  }

  /// Checks the markers of other workers, and creates this worker's marker if it has none.
  ///
  /// - Returns: True if a worker has recently crashed, or if markers cannot be used, so that a crash cannot be ruled
  ///   out.
  mutating func placeAndCheckForCrash() -> Bool {
    if let cachedResult, !cachedResult.expiry.hasPassed { return cachedResult.mayHaveCrashed }
    var mayHaveCrashed = true
    do throws(FileError) {
      if let directory { mayHaveCrashed = try scan(directory) }
    } catch {
      // Without descriptors or memory, no connection could be opened to publish a replacement.
      if [EMFILE, ENFILE, ENOMEM].contains(error.code) { return false }
    }
    cachedResult = (mayHaveCrashed: mayHaveCrashed, expiry: .after(Self.cacheTimeToLive))
    return mayHaveCrashed
  }

  /// Removes this worker's marker, because the worker exits in order.
  mutating func remove() {
    guard let file = ownFile.take() else { return }
    // A marker that stays only makes the next worker suspicious for a minute.
    try? disk.remove(file.path)
  }

  /// Examines all markers and creates this worker's own, and returns whether one of them shows a recent crash.
  private mutating func scan(_ directory: FilePath) throws(FileError) -> Bool {
    try disk.makeDirectories(directory)
    var hasFoundCrash = false
    for name in try disk.list(directory) where !name.hasPrefix(".") {
      do throws(FileError) {
        let showsCrash = try examineMarker(named: name, in: directory)
        if showsCrash { hasFoundCrash = true }
      } catch let error where error.code == ENOENT {
        // Another worker has just removed or renamed the marker.
      }
    }
    if ownFile == nil {
      let path = directory + "/\(getpid())-\(disk.wallClockNanoseconds())"
      let file = try disk.open(path, flags: O_CREAT | O_RDWR)
      _ = try disk.tryLock(file)
      ownFile = consume file
    }
    return hasFoundCrash
  }

  /// Renames the marker of a newly found crash, removes that of an old crash, and returns whether the marker shows a
  /// recent one.
  private func examineMarker(named name: String, in directory: FilePath) throws(FileError) -> Bool {
    let path = directory + "/\(name)"
    let now = disk.wallClockNanoseconds()
    if name.hasPrefix(Self.deadPrefix), let discoveryTime = UInt64(name.dropFirst(Self.deadPrefix.count)) {
      // The distance counts in both directions, because the wall clock may have been set back.
      let age = Duration.nanoseconds(max(now, discoveryTime) - min(now, discoveryTime))
      let isRecent = age < RedeliveryPolicy.crashRelevanceDuration
      if !isRecent { try disk.remove(path) }
      return isRecent
    }
    let file = try disk.open(path, flags: O_RDWR)
    let wasUnlocked = try disk.tryLock(file)
    guard wasUnlocked else { return false }
    try disk.rename(path, to: directory + "/\(Self.deadPrefix)\(now)")
    return true
  }
}
