import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// A spool that workq 1.0.0 has written, with three records of `publish --jsonl` and a task with
/// `--transient --delay 1500ms`.
enum LegacySpool {
  private static let directory = "\(TestEnvironment.repository)/Tests/WorkQueueTests/SpoolOf1.0"

  /// Copies the spool to the subdirectory "spool" of a new scratch directory.
  static func copy() throws -> ScratchDirectory {
    let scratch = try ScratchDirectory.inMemory()
    try FileManager.default.createDirectory(
      atPath: "\(scratch.path)/spool", withIntermediateDirectories: true)
    // `copyItem` would also copy the owner and the group, which not every user may do.
    for name in TestEnvironment.fileNames(in: directory) {
      try scratch.write(Array(Data(contentsOf: URL(filePath: "\(directory)/\(name)"))), to: "spool/\(name)")
    }
    return scratch
  }

  static let envelopes: [Envelope] = {
    var tasks = [
      Envelope(Message(body: Array("all".utf8)), routingKey: "mail"),
      Envelope(Message(body: [0, 0xff, 0x0a]), routingKey: "mail"),
      Envelope(Message(body: []), exchange: "amq.topic", routingKey: "a.b"),
      Envelope(Message(body: Array("later".utf8)), routingKey: "mail", delay: .milliseconds(1500)),
    ]
    for index in tasks.indices {
      tasks[index].message.properties.messageID = "\(index + 1)"
      tasks[index].message.properties.deliveryMode = index == 3 ? .transient : .persistent
      tasks[index].message.properties.timestamp = 1_700_000_000 + UInt64(index)
    }
    tasks[3].message.properties.timestamp = 1_796_033_451
    tasks[0].message.properties.contentType = "text/plain"
    tasks[0].message.properties.contentEncoding = "utf-8"
    tasks[0].message.properties.correlationID = "c"
    tasks[0].message.properties.replyTo = "r"
    tasks[0].message.properties.type = "t"
    tasks[0].message.properties.appID = "a"
    tasks[0].message.properties.userID = "guest"
    tasks[0].message.properties.priority = 3
    tasks[0].message.properties.headers = [
      "large": .double(18_446_744_073_709_551_616),
      "list": .array([.int64(1), .text("two"), .array([.boolean(false)])]), "nothing": .void,
      "number": .int64(-5), "pi": .double(3.25), "table": .table(["k": .text("v")]),
      "text": .text("K\u{e4}se"), "truth": .boolean(true),
    ]
    tasks[2].message.properties.expiration = "60000"
    tasks[3].message.properties.headers = ["octets": .octets([0xff]), "n": .int64(1)]
    return tasks
  }()
}

/// Tests that a spool of workq 1.0 can be read and replaced.
@Suite(.alone) struct LegacySpoolTests {
  private let scratch: ScratchDirectory
  private var directory: String { "\(scratch.path)/spool" }

  init() throws {
    scratch = try LegacySpool.copy()
  }

  private func envelopes(_ spool: borrowing Spool) throws -> [Envelope] {
    try spool.segments().flatMap { try spool.read($0) }
  }

  @Test func `reads the tasks of a version 1 spool before newly added tasks`() throws {
    let spool = try Spool(directory: directory)
    try expect(spool.segments().count, equals: 2)
    try spool.add([task("new")])
    try expect(envelopes(spool), equals: LegacySpool.envelopes + [task("new")])
  }

  @Test func `replaces a version 1 segment at the same place, in the new format`() throws {
    let spool = try Spool(directory: directory)
    let segments = try spool.segments()
    let remaining = Array(try spool.read(segments[0]).dropFirst())
    try spool.replace(segments[0], with: remaining)
    try spool.add([task("new")])
    _ = try spool.lock(until: .now)
    try expect(spool.segments().first, equals: "\(segments[0]).tasks2")
    try expect(envelopes(spool), equals: LegacySpool.envelopes.dropFirst() + [task("new")])
    try spool.replace("\(segments[0]).tasks2", with: [remaining[1]])
    try spool.replace(segments[1], with: [])
    try expect(spool.segments().first, equals: "\(segments[0]).tasks2")
    try expect(spool.segments().count, equals: 2)
    try expect(envelopes(spool), equals: [LegacySpool.envelopes[2], task("new")])
  }

  @Test func `detects every changed byte and every truncation of a version 1 segment`() throws {
    let spool = try Spool(directory: directory)
    for segment in try spool.segments() {
      let good = try scratch.bytes("spool/\(segment)")
      func isCorrupt(_ bytes: [UInt8]) throws -> Bool {
        try scratch.write(bytes, to: "spool/\(segment)")
        do throws(SpoolError) {
          _ = try spool.read(segment)
          return false
        } catch {
          return error.isCorrupt
        }
      }
      for index in good.indices {
        var bad = good
        bad[index] ^= 1
        try expect(isCorrupt(bad), equals: true, "byte \(index) changed")
        try expect(isCorrupt(Array(good[..<index])), equals: true, "cut to \(index)")
      }
      try expect(isCorrupt(good), equals: false)
    }
  }

  // MARK: Tables

  /// Returns the field table of the first record.
  private func table() throws -> [UInt8] {
    let spool = try Spool(directory: directory)
    let bytes = try scratch.bytes("spool/\(spool.segments()[0])")
    let size = bytes[47..<51].reduce(0) { $0 << 8 | Int($1) }
    return Array(bytes[59..<59 + size])
  }

  @Test func `decodes a damaged table without a crash, and refuses extra bytes after a table`() throws {
    let good = try table()
    #expect(Envelope(legacyEncoding: good, body: Array("all".utf8)) == LegacySpool.envelopes[0])
    var random = SeededRandom(seed: 1)
    for _ in Fuzz.cases(500) {
      var bytes = good
      for _ in 0..<Int.random(in: 1...4, using: &random) {
        bytes[.random(in: bytes.indices, using: &random)] = .random(in: 0...255, using: &random)
      }
      _ = Envelope(legacyEncoding: bytes, body: [])
      #expect(Envelope(legacyEncoding: bytes + [0], body: []) == nil)
    }
  }

  @Test func `refuses a table with unknown, missing or invalid entries`() {
    func counted(_ text: String) -> [UInt8] { [0, 0, 0, UInt8(text.utf8.count)] + text.utf8 }
    func envelope(_ entries: [String: [UInt8]]) -> Envelope? {
      let start: [UInt8] = [0, 0, 0, UInt8(entries.count)]
      return Envelope(legacyEncoding: entries.reduce(start) { $0 + counted($1.key) + $1.value }, body: [])
    }
    let good = ["exchange": Array("S".utf8) + counted(""), "routing_key": Array("S".utf8) + counted("q")]
    #expect(envelope(good) == Envelope(Message(body: []), routingKey: "q"))
    let changes: [(String, [UInt8]?)] = [
      ("surprise", Array("V".utf8)), ("exchange", nil),
      ("routing_key", Array("O".utf8) + [0, 0, 0, 1, 0xff]),
      ("priority", Array("b".utf8) + [1]), ("delivery_mode", Array("B".utf8) + [3]),
      ("delay", Array("A".utf8) + [0, 0, 0, 1, 0x56]), ("headers", Array("S".utf8) + counted("")),
      ("message_id", Array("O".utf8) + [0, 0, 0, 1, 0xff]),
      ("timestamp", Array("L".utf8) + [UInt8](repeating: 0, count: 8)),
    ]
    for (name, value) in changes {
      var changed = good
      changed[name] = value
      #expect(envelope(changed) == nil, "\(name)")
    }
  }
}
