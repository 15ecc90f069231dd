import AMQP
import Foundation
import SystemSupport

@testable import WorkQueue

/// A disk that records every call, and simulates the death of the process at one of these calls.
///
/// A simulated power failure may also lose what was not synced. A dead process makes no more calls, so all later
/// calls fail without effect.
final class FailingDisk {
  /// The contents of unsynced files after a power failure.
  enum Unsynced: CaseIterable { case kept, empty }

  private struct Change {
    /// The change reaches the disk when this directory is synced.
    let directory: String
    let undo: () throws -> Void
  }

  /// The index of the first call that the dead process does not make.
  private let deathAt: Int
  /// A directory that keeps removed files, because on a real disk they exist until their own directory is synced.
  private let backupDirectory: String
  private(set) var calls: [Disk.SystemCall] = []
  private var unsyncedFiles: Set<String> = []
  /// Changes of file names that have not reached the disk, oldest first.
  private var changes: [Change] = []

  init(backupDirectory: String, deathAt: Int = .max) throws {
    self.backupDirectory = backupDirectory
    self.deathAt = deathAt
    try FileManager.default.createDirectory(atPath: backupDirectory, withIntermediateDirectories: true)
  }

  var isDead: Bool { calls.count > deathAt }
  var unsyncedNameChangeCount: Int { changes.count }

  var disk: Disk {
    var disk = Disk()
    disk.intercept = { [self] call in
      calls.append(call)
      if isDead { return EIO }
      record(call)
      return nil
    }
    return disk
  }

  /// Undoes the unsynced name changes whose bits are set in the mask, and may empty unsynced files.
  func failPower(losingNames mask: Int, _ unsynced: Unsynced) throws {
    if unsynced == .empty { for path in unsyncedFiles { truncate(path, 0) } }
    for (index, change) in changes.enumerated().reversed() where (mask & (1 << index)) != 0 {
      try change.undo()
    }
  }

  /// Records what a call that is about to succeed changes, and how to undo it.
  private func record(_ call: Disk.SystemCall) {
    let path = call.path.description
    let files = FileManager.default
    switch call.name {
    case .makeDirectory, .open:
      // An open without O_CREAT leaves nothing to undo either.
      if files.fileExists(atPath: path) {
        if call.name == .open && path.hasSuffix(".rest.tmp") { unsyncedFiles.insert(path) }
        return
      }
      recordChange(path) { if files.fileExists(atPath: path) { try files.removeItem(atPath: path) } }
    case .write:
      unsyncedFiles.insert(path)
    case .sync:
      unsyncedFiles.remove(path)
      changes.removeAll { $0.directory == path }
    case .rename:
      guard let target = call.target?.description else { return }
      if unsyncedFiles.contains(path) {
        unsyncedFiles.remove(path)
        unsyncedFiles.insert(target)
      }
      let backup = backUp(target)
      recordChange(target) {
        try files.moveItem(atPath: target, toPath: path)
        if let backup { try files.linkItem(atPath: backup, toPath: target) }
      }
    case .remove:
      guard let backup = backUp(path) else { return }
      recordChange(path) { try files.linkItem(atPath: backup, toPath: path) }
    case .access, .list, .lock, .read, .status: break
    }
  }

  private func recordChange(_ path: String, undo: @escaping () throws -> Void) {
    let directory = FilePath(path).parent?.description ?? "."
    changes.append(Change(directory: directory, undo: undo))
  }

  /// Makes a hard link to a file that is about to lose its name, and returns the link, or nil if the file does not
  /// exist.
  private func backUp(_ path: String) -> String? {
    let backup = "\(backupDirectory)/\(calls.count)"
    return link(path, backup) == 0 ? backup : nil
  }
}
