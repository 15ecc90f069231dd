import Foundation
import TestSupport
import Testing

/// Tests the warning about the tasks that are sent again because the broker has refused a later task.
///
/// How many tasks are unconfirmed at the refusal depends on timing, so `RefusedMessageTests` has the exact counts.
@Suite(.live, .everyVersion) struct SentTwiceTests {
  private static let goodRecords = (1...300).map { #"{"body": "\#($0)"}"# }
  private static let recordWithInvalidCC = #"{"body": "bad", "headers": {"CC": "a"}}"#

  private let broker: Broker

  init() throws { broker = try DisposableBroker.get() }

  private func declare(type: String) throws -> String {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", type).at(broker).succeed()
    return queue
  }

  private func publish(_ records: [String], to queue: String) throws -> Program.Result {
    try Program.workq("publish", "--jsonl", "--quiet", "-q", queue).at(broker).run(
      input: Array(records.joined(separator: "\n").utf8))
  }

  /// Expects the warnings to name at least as many tasks as the queue has twice, and at most the good records.
  private func expectDuplicatesNamed(by result: Program.Result, in queue: String) throws {
    let bodies = try drain(queue, at: broker).map(\.text)
    let warnings = result.error.matches(of: /workq: (\d+) tasks? may run twice/)
    let namedCount = warnings.compactMap { Int($0.1) }.reduce(0, +)
    #expect(Set(bodies).count == Self.goodRecords.count)
    #expect(namedCount >= bodies.count - Self.goodRecords.count, "\(result.error)")
    #expect(namedCount <= Self.goodRecords.count, "\(result.error)")
  }

  @Test(arguments: ["classic", "quorum"], [false, true])
  func `publish names the tasks that it has sent twice, also with --quiet`(type: String, isTooLarge: Bool)
    throws
  {
    let queue = try declare(type: type)
    let largeRecord = #"{"body": "\#(String(repeating: "x", count: DisposableBroker.largestMessage + 1))"}"#
    let refused = isTooLarge ? largeRecord : Self.recordWithInvalidCC
    let result = try publish(Self.goodRecords + [refused], to: queue)
    #expect(result.status == 3)
    try expectDuplicatesNamed(by: result, in: queue)
  }

  @Test(arguments: ["classic", "quorum"])
  func `publish does not warn if only refused tasks come first`(type: String) throws {
    let queue = try declare(type: type)
    let refused = Array(repeating: Self.recordWithInvalidCC, count: 3)
    let result = try publish(refused + Self.goodRecords, to: queue)
    #expect(result.status == 3)
    #expect(!result.error.contains("twice"))
    try expect(drain(queue, at: broker).count, equals: Self.goodRecords.count)
  }

  @Test(arguments: ["classic", "quorum"])
  func `move names the tasks that it has sent twice`(type: String) throws {
    let source = try declare(type: type)
    let target = try declare(type: type)
    let largeRecord = #"{"body": "\#(String(repeating: "x", count: 20_000))"}"#
    try expect(publish(Self.goodRecords + [largeRecord], to: source).status, equals: 0)
    try broker.setMaxMessageSize(10_000)
    defer { try? broker.setMaxMessageSize(DisposableBroker.largestMessage) }
    let result = try Program.workq("move", source, target, "--quiet").at(broker).run()
    #expect(result.status != 0)
    try expectDuplicatesNamed(by: result, in: target)
    try expectWaiting(in: source, at: broker, equals: 1)
  }
}
