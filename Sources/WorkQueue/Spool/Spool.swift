internal import AMQP
internal import Glibc
package import SystemSupport

/// A directory that stores tasks while the broker is unreachable.
///
/// Each call of `add(_:)` writes one file, which is called a segment. While it is being written, the file is a draft.
///
/// 1. Tasks for which `add` has returned survive any crash, of this process or of the machine.
/// 2. Incomplete files are never read, because files get their names only when they are on the disk.
/// 3. File names sort by age, even if the clock is set back.
/// 4. Adding needs no lock. A process that takes tasks out holds the lock from listing to removing them.
/// 5. A crash while tasks are taken out loses none; segments removed since the last `sync()` may reappear, complete.
package struct Spool: ~Copyable {
  package let directory: FilePath
  private let disk: Disk
  private let lockFile: Disk.OpenFile

  /// Creates the directory if it is missing.
  init(directory: FilePath, disk: Disk = Disk()) throws(SpoolError) {
    self.directory = directory
    self.disk = disk
    guard !directory.bytes.isEmpty else { throw SpoolError(path: directory, detail: "its name is empty") }
    lockFile = try inSpool(Self.openLockFile(in: directory, on: disk))
  }

  /// Opens the lock file of a spool, and creates the spool's directory first if it is missing.
  private static func openLockFile(in directory: FilePath, on disk: Disk) throws(FileError) -> Disk.OpenFile {
    // The lock file is created last, so that its existence means that the directory itself is on the disk.
    let path = directory + "/\(SpoolName.lock)"
    if try !disk.exists(path) {
      try disk.makeDirectories(directory)
      try Self.syncAncestors(of: directory, on: disk)
    }
    try disk.checkIsWritable(directory: directory)
    return try disk.open(path, flags: O_RDWR | O_CREAT)
  }

  private static func syncAncestors(of directory: FilePath, on disk: Disk) throws(FileError) {
    var path = directory
    while let parent = path.parent {
      do throws(FileError) {
        try disk.sync(directory: parent)
      } catch let error where error.code == EACCES || error.code == EINVAL {
        // The parent belongs to another user, so we have not created it, or its file system cannot sync it.
      }
      path = parent
    }
  }

  private func path(_ name: String) -> FilePath { directory + "/\(name)" }

  // MARK: The lock

  /// Takes the lock, which is held as long as this value lives, and removes what dead processes have left behind.
  ///
  /// - Returns: Whether the lock was taken, which is false if another process holds it until the deadline or until a
  ///   signal asks to stop.
  package func lock(until deadline: Instant) throws(SpoolError) -> Bool {
    var backoff = Backoff(from: .milliseconds(1), to: .milliseconds(100))
    while try !inSpool(disk.tryLock(lockFile)) {
      guard !deadline.hasPassed, Signals.stopSignal == nil else { return false }
      EventLoop.wait(until: min(deadline, .after(backoff.nextDelay())))
    }
    try inSpool(removeLeftovers())
    return true
  }

  /// Removes the drafts of dead processes, and the segments whose replacement has already been written.
  private func removeLeftovers() throws(FileError) {
    let names = try disk.list(directory)
    for name in names where SpoolName.isDraft(name) {
      do throws(FileError) {
        let draft = try disk.open(path(name), flags: O_WRONLY)
        // A living writer holds the lock on its draft.
        let isAbandoned = try disk.tryLock(draft)
        if isAbandoned { try disk.remove(draft.path) }
      } catch let error where error.code == ENOENT {
        // The draft's writer is alive, and has just renamed the draft.
      }
    }
    for name in names {
      guard let replaced = SpoolName.legacySegment(replacedBy: name), names.contains(replaced) else {
        continue
      }
      try disk.sync(directory: directory)
      try disk.remove(path(replaced))
    }
  }

  // MARK: Segments

  /// Returns the names of the segments, oldest first.
  package func segments() throws(SpoolError) -> [String] {
    try inSpool(disk.list(directory)).filter { SpoolName.isSegment($0) }.sorted()
  }

  /// Returns the tasks of a segment, in the order in which they were added.
  ///
  /// - Throws: An error whose `isCorrupt` is true if any byte differs from what was written.
  package func read(_ segment: String) throws(SpoolError) -> [Envelope] {
    // The file may be a FIFO, which has no size, and which would block us without O_NONBLOCK.
    let file = try inSpool(disk.open(path(segment), flags: O_RDONLY | O_NONBLOCK))
    let size = try inSpool(disk.status(file)).size ?? 0
    return try SpoolFile.decode(file.path, size: size) { count throws(SpoolError) in
      try inSpool(disk.read(count, from: file))
    }
  }

  /// Stores tasks in a new segment after all others.
  ///
  /// The tasks are on the disk when this method returns.
  ///
  /// - Throws: An error of the disk or of the encoding, after which none of the tasks is stored.
  package func add(_ envelopes: [Envelope]) throws(SpoolError) {
    guard !envelopes.isEmpty else { return }
    var lastNumber = try inSpool(disk.list(directory)).compactMap { SpoolName.number(of: $0) }.max() ?? 0
    while lastNumber < .max {
      let number = max(disk.wallClockNanoseconds(), lastNumber + 1)
      let segment = SpoolName.segment(number)
      assert(SpoolName.isSegment(segment), "new tasks must get a name under which they are replayed")
      if let draft = try inSpool(createDraft(reserving: segment)) {
        try store(envelopes, in: draft, as: path(segment), isNew: true)
        return
      }
      lastNumber = number
    }
    throw SpoolError(
      path: directory, detail: "it has no file name left: one of its files has the highest number")
  }

  /// Removes a segment.
  ///
  /// The segment may reappear after a crash, until `sync()` has been called.
  package func remove(_ segment: String) throws(SpoolError) {
    assert(SpoolName.isSegment(segment), "only a segment may be removed, never a file that was set aside")
    try inSpool(disk.remove(path(segment)))
  }

  /// Waits until the removals have reached the disk.
  package func sync() throws(SpoolError) { try inSpool(disk.sync(directory: directory)) }

  /// Replaces a segment by its remaining tasks, which keep their position in the order of the segments.
  ///
  /// The remaining tasks are on the disk at all times, in the old file or in the new one.
  package func replace(_ segment: String, with remaining: [Envelope]) throws(SpoolError) {
    guard !remaining.isEmpty else {
      try remove(segment)
      return
    }
    let replacement = SpoolName.replacement(of: segment)
    assert(SpoolName.isSegment(replacement), "remaining tasks must get a name under which they are replayed")
    try store(remaining, viaRemainderDraftOf: replacement, as: path(replacement))
    if replacement != segment { try remove(segment) }
  }

  /// Renames a corrupt segment, so that it is ignored and can be inspected.
  package func quarantine(_ segment: String) throws(SpoolError) -> FilePath {
    let target = try inSpool(quarantinePath(for: segment, isPart: false))
    try inSpool(disk.rename(path(segment), to: target))
    return target
  }

  /// Stores some tasks of a segment in a separate file, so that they are ignored and can be inspected.
  package func quarantine(_ envelopes: [Envelope], of segment: String) throws(SpoolError) -> FilePath {
    let target = try inSpool(quarantinePath(for: segment, isPart: true))
    try store(envelopes, viaRemainderDraftOf: segment, as: target)
    return target
  }

  /// Returns an unused path for tasks that are set aside.
  ///
  /// Without its suffix, the path is a free name for a segment, so that the user can rename the file to have it
  /// replayed. If only a part of a segment is set aside, the remaining tasks keep the segment's name, and the
  /// part gets the next free number.
  private func quarantinePath(for segment: String, isPart: Bool) throws(FileError) -> FilePath {
    assert(SpoolName.isSegment(segment), "only the tasks of a segment can be set aside")
    var name = segment
    var number = SpoolName.number(of: segment) ?? 0
    var isTaken = isPart
    while true {
      let target = path(SpoolName.quarantined(name))
      if !isTaken, try !disk.exists(target) { return target }
      number += 1
      name = SpoolName.segment(number)
      isTaken = try disk.exists(path(name))
    }
  }

  /// Returns the files that were set aside, oldest first.
  package func quarantinedFiles() throws(SpoolError) -> [FilePath] {
    try inSpool(disk.list(directory)).filter { SpoolName.isQuarantined($0) }.sorted().map { path($0) }
  }

  // MARK: Writing

  private func encode(_ envelopes: [Envelope]) throws(SpoolError) -> [[UInt8]] {
    do throws(AMQPError) {
      return try SpoolFile.encode(envelopes)
    } catch {
      throw SpoolError(path: directory, detail: error.detail)
    }
  }

  /// Creates and locks the draft of a new segment, which reserves the segment's name.
  ///
  /// - Returns: The draft, or nil if another process has taken the name.
  private func createDraft(reserving segment: String) throws(FileError) -> Disk.OpenFile? {
    let draft: Disk.OpenFile
    do throws(FileError) {
      draft = try disk.open(path(SpoolName.draft(of: segment)), flags: O_WRONLY | O_CREAT | O_EXCL)
    } catch let error where error.code == EEXIST {
      return nil
    }
    do throws(FileError) {
      // The lock on a draft shows that its writer is alive. Another process that has seen this draft before it
      // was locked may have removed it as a leftover.
      let isLocked = try disk.tryLock(draft)
      guard isLocked, try disk.status(draft).linkCount > 0 else { return nil }
      guard try disk.exists(path(segment)) else { return draft }
    } catch {
      try? disk.remove(draft.path)
      throw error
    }
    try disk.remove(draft.path)
    return nil
  }

  /// Stores some tasks of an existing segment in `target`.
  ///
  /// The caller must hold the spool's lock.
  private func store(
    _ envelopes: [Envelope], viaRemainderDraftOf segment: String, as target: FilePath
  ) throws(SpoolError) {
    let draft = try inSpool(
      disk.open(path(SpoolName.remainderDraft(of: segment)), flags: O_WRONLY | O_CREAT | O_TRUNC))
    try store(envelopes, in: draft, as: target, isNew: false)
  }

  /// Writes a draft, and renames it when it is on the disk.
  private func store(
    _ envelopes: [Envelope], in draft: borrowing Disk.OpenFile, as target: FilePath, isNew: Bool
  ) throws(SpoolError) {
    assert(!envelopes.isEmpty, "a file without tasks must not be written")
    assert(draft.path != target, "a file must get its name only when it is complete")
    var leftover: FilePath? = draft.path
    do throws(SpoolError) {
      for piece in try encode(envelopes) { try inSpool(disk.write(piece, to: draft)) }
      try inSpool(disk.sync(draft))
      try inSpool(disk.rename(draft.path, to: target))
      // If the next step fails, a new segment is removed, because its tasks are reported as not stored. A file
      // with the tasks of an existing segment stays, because it may be their only copy.
      leftover = isNew ? target : nil
      try inSpool(disk.sync(directory: directory))
    } catch {
      // A draft that cannot be removed is cleaned up later, so only the first error is reported.
      if let leftover { try? disk.remove(leftover) }
      throw error
    }
  }
}

/// Performs an operation on the files of a spool, and reports its failure as a `SpoolError`.
private func inSpool<Value: ~Copyable>(
  _ operation: @autoclosure () throws(FileError) -> Value
) throws(SpoolError) -> Value {
  do {
    return try operation()
  } catch {
    throw SpoolError(error)
  }
}
