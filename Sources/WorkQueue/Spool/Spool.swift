package import AMQP
internal import Glibc

/// A directory that stores tasks while the broker is unreachable.
///
/// 1. Tasks for which `add` has returned survive any crash, of this process or of the machine.
/// 2. Incomplete files are never read: files get their names only when they are on the disk.
/// 3. File names sort by age, even if the clock is set back.
/// 4. Adding needs no lock. A process that takes tasks out holds the lock from listing to removing them.
/// 5. A crash while tasks are taken out loses none; segments removed since the last `sync()` may reappear, complete.
package struct Spool: ~Copyable {
  package let directory: FilePath
  private let disk: Disk
  private let lockFile: Disk.OpenFile

  /// Creates the directory if it is missing.
  package init(directory: FilePath) throws(SpoolError) {
    try self.init(directory: directory, disk: Disk())
  }

  init(directory: FilePath, disk: Disk) throws(SpoolError) {
    (self.directory, self.disk) = (directory, disk)
    guard !directory.bytes.isEmpty else { throw SpoolError(directory, "its name is empty") }
    // The lock file is created last: its existence means that the directory itself is on the disk.
    let path = directory + "/\(SpoolName.lock)"
    if try !disk.exists(path) {
      try disk.makeDirectories(directory)
      try Self.syncAncestors(of: directory, disk)
    }
    try disk.checkIsWritable(directory: directory)
    lockFile = try disk.open(path, O_RDWR | O_CREAT)
  }

  private static func syncAncestors(of directory: FilePath, _ disk: Disk) throws(SpoolError) {
    var path = directory
    while let parent = Disk.parent(of: path) {
      do throws(SpoolError) {
        try disk.sync(directory: parent)
      } catch let error where error.code == EACCES || error.code == EINVAL {
        // It belongs to another user, or its file system does not support this: it existed before us.
      }
      path = parent
    }
  }

  private func path(_ name: String) -> FilePath { directory + "/\(name)" }

  // MARK: The lock

  /// Takes the lock, which is held as long as this value lives, and cleans up.
  ///
  /// - Returns: false when another process held it until the deadline, or a signal asked to stop.
  package func lock(until deadline: Deadline) throws(SpoolError) -> Bool {
    var backoff = Backoff(from: .milliseconds(1), to: .milliseconds(100))
    while try !disk.lock(lockFile) {
      guard !deadline.hasPassed, Signals.stop == nil else { return false }
      EventLoop.wait(until: min(deadline, .after(backoff.delay())))
    }
    try removeLeftovers()
    return true
  }

  /// Removes what dead processes have left: drafts, and segments with a replacement.
  private func removeLeftovers() throws(SpoolError) {
    let names = try disk.list(directory)
    for name in names where SpoolName.isTemporary(name) {
      do throws(SpoolError) {
        let draft = try disk.open(path(name), O_WRONLY)
        if try disk.lock(draft) { try disk.remove(draft.path) }
      } catch let error where error.code == ENOENT {
        // Its writer is alive, and has just completed it.
      }
    }
    for name in names {
      guard let replaced = SpoolName.replaced(by: name), names.contains(replaced) else { continue }
      try disk.sync(directory: directory)
      try disk.remove(path(replaced))
    }
  }

  // MARK: Segments

  /// The names of the segments, oldest first.
  package func segments() throws(SpoolError) -> [String] {
    try disk.list(directory).filter { SpoolName.isSegment($0) }.sorted()
  }

  /// The tasks of a segment, in the order in which they were added.
  ///
  /// - Throws: an error that `isCorrupt` when a byte differs from what was written.
  package func read(_ segment: String) throws(SpoolError) -> [Envelope] {
    // It may be a FIFO, which must not block us, and has no size.
    let file = try disk.open(path(segment), O_RDONLY | O_NONBLOCK)
    let size = try disk.status(file).size ?? 0
    return try SpoolFile.decode(file.path, size: size) { count throws(SpoolError) in
      try disk.read(count, from: file)
    }
  }

  /// Stores tasks in a new segment after all others; they are on the disk when this returns.
  ///
  /// - Throws: when none of them is stored.
  package func add(_ envelopes: [Envelope]) throws(SpoolError) {
    guard !envelopes.isEmpty else { return }
    var last = try disk.list(directory).compactMap { SpoolName.number(of: $0) }.max() ?? 0
    while last < .max {
      let number = max(disk.clock(), last + 1)
      let segment = SpoolName.segment(number)
      if let draft = try claim(segment) {
        return try store(envelopes, in: draft, as: path(segment), isNew: true)
      }
      last = number
    }
    throw SpoolError(directory, "it has no file name left: one of its files has the highest number")
  }

  package func remove(_ segment: String) throws(SpoolError) {
    try disk.remove(path(segment))
  }

  /// Waits until the removals have reached the disk.
  package func sync() throws(SpoolError) { try disk.sync(directory: directory) }

  /// Replaces a segment by `rest`, at the same place in the order; at no time is less on the disk.
  package func replace(_ segment: String, with rest: [Envelope]) throws(SpoolError) {
    guard !rest.isEmpty else { return try remove(segment) }
    let replacement = SpoolName.replacement(of: segment)
    try store(rest, besides: replacement, as: path(replacement))
    if replacement != segment { try remove(segment) }
  }

  /// Renames a corrupt segment, so that it is ignored and can be inspected.
  package func setAside(_ segment: String) throws(SpoolError) -> FilePath {
    let target = try pathAside(of: segment, isPart: false)
    try disk.rename(path(segment), to: target)
    return target
  }

  /// Stores tasks of a segment apart from it, so that they are ignored and can be inspected.
  package func setAside(_ envelopes: [Envelope], of segment: String) throws(SpoolError) -> FilePath {
    let target = try pathAside(of: segment, isPart: true)
    try store(envelopes, besides: segment, as: target)
    return target
  }

  /// A free name that is that of a segment without its ending: so a file can be renamed to be sent again.
  ///
  /// The rest of a segment keeps the segment's name, and a part of it gets the next one.
  private func pathAside(of segment: String, isPart: Bool) throws(SpoolError) -> FilePath {
    var (name, number, isTaken) = (segment, SpoolName.number(of: segment) ?? 0, isPart)
    while true {
      let target = path(SpoolName.setAside(name))
      if !isTaken, try !disk.exists(target) { return target }
      number += 1
      name = SpoolName.segment(number)
      isTaken = try disk.exists(path(name))
    }
  }

  /// The files that were set aside, oldest first.
  package func filesSetAside() throws(SpoolError) -> [FilePath] {
    try disk.list(directory).filter { SpoolName.isSetAside($0) }.sorted().map { path($0) }
  }

  // MARK: Writing

  private func encode(_ envelopes: [Envelope]) throws(SpoolError) -> [[UInt8]] {
    do throws(AMQPError) {
      return try SpoolFile.encode(envelopes)
    } catch {
      throw SpoolError(directory, error.detail)
    }
  }

  /// A new draft for a segment; it reserves the segment's name.
  ///
  /// - Returns: nil when another process has the name.
  private func claim(_ segment: String) throws(SpoolError) -> Disk.OpenFile? {
    let draft: Disk.OpenFile
    do throws(SpoolError) {
      draft = try disk.open(path(SpoolName.draft(of: segment)), O_WRONLY | O_CREAT | O_EXCL)
    } catch let error where error.code == EEXIST {
      return nil
    }
    do throws(SpoolError) {
      // Its lock shows that its writer is alive. A process that saw it before it was locked may have removed it.
      guard try disk.lock(draft), try disk.status(draft).names > 0 else { return nil }
      guard try disk.exists(path(segment)) else { return draft }
    } catch {
      try? disk.remove(draft.path)
      throw error
    }
    try disk.remove(draft.path)
    return nil
  }

  /// Stores tasks of a segment under the lock.
  private func store(
    _ envelopes: [Envelope], besides segment: String, as target: FilePath
  ) throws(SpoolError) {
    let draft = try disk.open(path(SpoolName.rest(of: segment)), O_WRONLY | O_CREAT | O_TRUNC)
    try store(envelopes, in: draft, as: target, isNew: false)
  }

  /// Writes a draft, and renames it when it is on the disk.
  private func store(
    _ envelopes: [Envelope], in draft: borrowing Disk.OpenFile, as target: FilePath, isNew: Bool
  ) throws(SpoolError) {
    var leftover: FilePath? = draft.path
    do throws(SpoolError) {
      for piece in try encode(envelopes) { try disk.write(piece, to: draft) }
      try disk.sync(draft)
      try disk.rename(draft.path, to: target)
      // The tasks of an older segment remain in one of the two files; those of a new one were not stored.
      leftover = isNew ? target : nil
      try disk.sync(directory: directory)
    } catch {
      // A draft that cannot be removed is cleaned up later; the first error is the one to report.
      if let leftover { try? disk.remove(leftover) }
      throw error
    }
  }
}

/// Why a spool cannot store or return tasks.
package struct SpoolError: Error, Equatable, Sendable {
  /// The file or directory.
  package let path: FilePath
  /// What is wrong: the system's message, if there is one.
  package let detail: String
  /// The errno; 0 if no system call failed.
  let code: Int32
  /// Whether a file's contents are not those that were written, or it is no spool file.
  package let isCorrupt: Bool

  init(_ path: FilePath, _ detail: String, code: Int32 = 0, isCorrupt: Bool = false) {
    (self.path, self.detail, self.code, self.isCorrupt) = (path, detail, code, isCorrupt)
  }
}
