import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Simulates a crash before each system call in turn, and checks that no task is lost or duplicated.
@Suite(.alone) struct SpoolCrashTests {
  /// What a run has done before it died.
  private struct Ledger: Equatable {
    /// Tasks for which `add` has returned.
    var kept: [String] = []
    /// Tasks for which `add` was called, by call.
    var tried: [[String]] = []
    /// Confirmed tasks, which were removed or were about to be removed.
    var sent: Set<String> = []
    /// Tasks that were removed before a call of `sync` that has returned.
    var gone: Set<String> = []
  }

  private static func task(_ text: String) -> Envelope {
    Envelope(Message(body: Array(text.utf8)), exchange: "x", routingKey: text)
  }

  private static func texts(_ envelopes: [Envelope]) -> [String] {
    envelopes.map { String(decoding: $0.message.body, as: UTF8.self) }
  }

  private static func add(_ texts: [String], to spool: borrowing Spool, _ ledger: inout Ledger) throws {
    ledger.tried.append(texts)
    try spool.add(texts.map(task))
    ledger.kept += texts
  }

  /// Performs all operations of a spool, by two processes one after the other.
  private static func run(_ directory: String, _ disk: Disk, _ ledger: inout Ledger) throws {
    let first = try Spool(directory: directory, disk: disk)
    try add(["1", "2", "3"], to: first, &ledger)
    try add(["4"], to: first, &ledger)
    let second = try Spool(directory: directory, disk: disk)
    guard try second.lock(until: .now) else { throw POSIXError(.EWOULDBLOCK) }
    let segments = try second.segments()
    guard try texts(second.read(segments[0])) == ["1", "2", "3"] else { throw POSIXError(.EBADMSG) }
    ledger.sent.insert("1")
    try second.replace(segments[0], with: [task("2"), task("3")])
    ledger.sent.formUnion(["2", "3"])
    try second.remove(segments[0])
    try second.sync()
    ledger.gone = ledger.sent
    try add(["5", "6"], to: second, &ledger)
    ledger.sent.insert("4")
    try second.remove(segments[1])
    try add(["7"], to: second, &ledger)
  }

  /// Returns the tasks that the next process finds, by segment.
  private static func survivors(_ directory: String) throws -> [[String]] {
    let spool = try Spool(directory: directory)
    guard try spool.lock(until: .now) else { throw POSIXError(.EWOULDBLOCK) }
    let segments = try spool.segments()
    let found = try segments.map { texts(try spool.read($0)) }
    let names = try FileManager.default.contentsOfDirectory(atPath: directory)
    #expect(Set(names) == Set(segments + ["lock"]), "something is left lying about")
    return found
  }

  private static func check(_ found: [[String]], _ ledger: Ledger, _ comment: Comment) {
    let all = found.flatMap { $0 }
    #expect(Set(ledger.kept).subtracting(ledger.sent).isSubset(of: all), "lost: \(comment)")
    #expect(Set(all).count == all.count, "twice: \(comment)")
    #expect(ledger.gone.isDisjoint(with: all), "back again: \(comment)")
    #expect(all == all.sorted(), "out of order: \(comment)")
    for segment in found {
      #expect(
        ledger.tried.contains { $0.suffix(segment.count) == segment[...] }, "half of it: \(comment)")
      #expect(
        ledger.tried.contains(segment) || ledger.sent.contains("1"), "taken apart: \(comment)")
    }
  }

  /// Replaces the first segment of a workq 1.0 spool by all but its first task, in the new format.
  private static func replace(_ directory: String, _ disk: Disk) throws {
    let spool = try Spool(directory: directory, disk: disk)
    guard try spool.lock(until: .now) else { throw POSIXError(.EWOULDBLOCK) }
    let segment = try spool.segments()[0]
    let remaining = Array(try spool.read(segment).dropFirst())
    try spool.replace(segment, with: remaining)
  }

  private static let callsOfARun: [Disk.SystemCall] = {
    guard let scratch = try? ScratchDirectory.inMemory(),
      let disk = try? FailingDisk(backupDirectory: "\(scratch.path)/backup")
    else {
      return []
    }
    var ledger = Ledger()
    try? run("\(scratch.path)/state/workq/spool", disk.disk, &ledger)
    return disk.calls
  }()

  @Test func `a run without a crash makes every kind of call, and leaves only the unsent tasks`() throws {
    let scratch = try ScratchDirectory.inMemory()
    var ledger = Ledger()
    try Self.run("\(scratch.path)/spool", Disk(), &ledger)
    try expect(Self.survivors("\(scratch.path)/spool"), equals: [["5", "6"], ["7"]])
    let names = Set(Self.callsOfARun.map { "\($0.name)" })
    #expect(names.count == 11, "\(names)")
  }

  @Test(arguments: FailingDisk.Unsynced.allCases)
  func `a crash during the replacement of a version 1 segment leaves the old or the new one`(
    unsynced: FailingDisk.Unsynced
  ) throws {
    var crashIndex = 0
    var hasDied = true
    var bodies: Set<[String]> = []
    while hasDied {
      var mask = 0
      var maskCount = 1
      while mask < maskCount {
        let scratch = try LegacySpool.copy()
        let disk = try FailingDisk(backupDirectory: "\(scratch.path)/backup", deathAt: crashIndex)
        try? Self.replace("\(scratch.path)/spool", disk.disk)
        hasDied = disk.isDead
        maskCount = 1 << disk.unsyncedNameChangeCount
        try disk.failPower(losingNames: mask, unsynced)
        bodies.insert(try Self.survivors("\(scratch.path)/spool").flatMap { $0 })
        mask += 1
      }
      crashIndex += 1
    }
    let all = LegacySpool.envelopes.map { String(decoding: $0.message.body, as: UTF8.self) }
    #expect(bodies == [all, Array(all.dropFirst())])
    #expect(crashIndex > 8)
  }

  /// A power failure that loses nothing is the same as the death of the process.
  @Test(arguments: FailingDisk.Unsynced.allCases)
  func `no task is lost when the process is killed, or the power fails, before any system call`(
    unsynced: FailingDisk.Unsynced
  ) throws {
    for crashIndex in 0...Self.callsOfARun.count {
      var mask = 0
      var maskCount = 1
      while mask < maskCount {
        let scratch = try ScratchDirectory.inMemory()
        let disk = try FailingDisk(backupDirectory: "\(scratch.path)/backup", deathAt: crashIndex)
        var ledger = Ledger()
        try? Self.run("\(scratch.path)/state/workq/spool", disk.disk, &ledger)
        maskCount = 1 << disk.unsyncedNameChangeCount
        try disk.failPower(losingNames: mask, unsynced)
        let comment: Comment =
          "power failed before call \(crashIndex), losing changes \(String(mask, radix: 2))"
        Self.check(try Self.survivors("\(scratch.path)/state/workq/spool"), ledger, comment)
        mask += 1
      }
    }
  }
}
