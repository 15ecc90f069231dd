import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.alone) final class SpoolReplayTests {
  private let spool: SpoolFixture
  private var publisher: ScriptedPublisher = ScriptedPublisher()
  private let tooLarge: AMQPError = AMQPError(.tooLarge, operation: "publish", detail: "too large")
  private let timeout: AMQPError = AMQPError(.timedOut, operation: "publish", detail: "no confirm")

  init() throws {
    spool = try SpoolFixture()
  }

  @discardableResult
  private func flush() throws(SpoolError) -> SpoolReplay.Summary {
    try SpoolReplay.flush(
      spool.options, using: &publisher, environment: spool.system.environment, report: spool.record)
  }

  @Test func `publishes the tasks oldest first, including those that are added meanwhile`() throws {
    try spool.add(["a1", "a2"], ["b1"])
    publisher.respond = { [spool] body in
      if body == "b1" { try? spool.add(["a3"]) }
      return .confirm
    }
    let summary = try flush()
    #expect(publisher.confirmed == ["a1", "a2", "b1", "a3"])
    #expect(summary.publishedCount == 4)
    #expect(spool.events == [])
    try expect(spool.contents(), equals: [])
  }

  @Test func `flushing an empty spool needs no broker`() throws {
    try flush()
    #expect(publisher.alarmCheckCount == 0)
  }

  @Test func `sends nothing to a broker that blocks publishers`() throws {
    try spool.add(["a1"])
    let alarm = AMQPError(.unavailable, operation: "publish", detail: "the broker blocks publishers")
    publisher.alarm = { alarm }
    try expect(flush().brokerError, equals: alarm)
    #expect(publisher.sent == [])
    try expect(spool.contents(), equals: [["a1"]])
  }

  @Test func `keeps the unconfirmed tasks when the connection is lost`() throws {
    try spool.add(["a1", "a2", "a3"], ["a4"])
    publisher.respond = { $0 == "a2" ? .giveUp(SpoolFixture.lost) : .confirm }
    try expect(flush().brokerError, equals: SpoolFixture.lost)
    try expect(spool.contents(), equals: [["a2", "a3"], ["a4"]])
  }

  @Test func `the tasks of a full queue stay in order, and other tasks pass them`() throws {
    try spool.add(["a1", "b1", "a2"], ["a3", "b2"])
    publisher.respond = { $0 == "a1" ? .fail(SpoolFixture.queueFull) : .confirm }
    try expect(flush().blockedDestinations, equals: [["", "a"]: "the queue is full"])
    #expect(publisher.sent == ["a1", "b1", "b2"])
    #expect(spool.events == [])
    try expect(spool.contents(), equals: [["a1", "a2"], ["a3"]])
  }

  @Test func `reports once that a missing permission keeps tasks in the spool`() throws {
    try spool.add(["a1"], ["b1"])
    let forbidden = AMQPError(.accessRefused, operation: "declare", detail: "no")
    publisher.respond = { $0 == "a1" ? .fail(forbidden) : .confirm }
    try flush()
    #expect(spool.events == [.keepingTasks(because: forbidden)])
    try expect(spool.contents(), equals: [["a1"]])
  }

  @Test func `blames the first timeout on the queue, and the second on the broker`() throws {
    try spool.add(["a1"], ["b1"])
    publisher.respond = { [timeout] _ in .giveUp(timeout) }
    let summary = try flush()
    #expect(summary.blockedDestinations == [["", "a"]: "no confirm"])
    #expect(summary.brokerError == timeout)
    try expect(spool.contents(), equals: [["a1"], ["b1"]])
  }

  @Test func `sets a rejected task aside, where the next flush finds it`() throws {
    try spool.add(["a1", "a2"])
    publisher.respond = { [tooLarge] in $0 == "a1" ? .fail(tooLarge) : .confirm }
    let summary = try flush()
    let path = try #require(summary.quarantinedFiles.first)
    #expect(summary.filesQuarantinedEarlier == [])
    #expect(spool.events == [.rejectedTasksQuarantined(path: path, errors: [tooLarge])])
    try expect(spool.contents(), equals: [])
    try expect(flush().filesQuarantinedEarlier, equals: [path])
    let name = URL(filePath: "\(path)").lastPathComponent
    try expect(spool.open().read(name), equals: [SpoolFixture.envelope("a1")])
  }

  @Test func `keeps a segment whose rejected task cannot be set aside, and updates the others`() throws {
    try spool.add(["a1"], ["a2"], ["a3"])
    publisher.respond = { [tooLarge] in $0 == "a2" ? .fail(tooLarge) : .confirm }
    spool.options.disk.intercept = { $0.name == .write ? ENOSPC : nil }
    #expect(failure { () throws(SpoolError) in try flush() }?.errorNumber == ENOSPC)
    try expect(spool.contents(), equals: [["a2"]])
  }

  @Test func `sets a damaged segment aside, and publishes the others`() throws {
    try spool.add(["a1"], ["a2"])
    try spool.scratch.write([1, 2, 3], to: "spool/\(spool.open().segments()[0])")
    let path = try #require(try flush().quarantinedFiles.first)
    let reason = "it is not a spool file, or it is incomplete"
    #expect(spool.events == [.corruptSegmentQuarantined(path: path, reason: reason)])
    #expect(publisher.confirmed == ["a2"])
  }

  @Test func `keeps a segment that cannot be read, and fails after publishing the others`() throws {
    try spool.add(["a1"], ["a2"])
    let unreadable = try spool.options.directory + "/\(spool.open().segments()[0])"
    spool.options.disk.intercept = { $0.path == unreadable ? EIO : nil }
    #expect(failure { () throws(SpoolError) in try flush() }?.errorNumber == EIO)
    try expect(spool.contents(), equals: [["a1"]])
  }

  @Test func `a directory that cannot be used does not keep the next one from being replayed`() throws {
    try spool.add(["a1"])
    let directory = spool.options.directory
    spool.options = SpoolOptions(
      directory: directory, replayedDirectories: ["", directory], lockTimeout: .zero)
    #expect(failure { () throws(SpoolError) in try flush() }?.path == "")
    #expect(publisher.confirmed == ["a1"])
  }

  @Test func `sends nothing while another process holds the lock`() throws {
    try spool.add(["a1"])
    let other = try spool.open()
    try expect(other.lock(until: .past), equals: true)
    try expect(flush().lock, equals: .unavailable)
    #expect(publisher.sent == [])
    try expect(texts(other), equals: ["a1"])
  }

  @Test func `a stop removes the confirmed tasks, and keeps the others`() throws {
    try spool.add(["a1", "a2"], ["a3"])
    publisher.respond = { [spool] _ in
      spool.system.isStopRequested = true
      return .confirm
    }
    try expect(flush().publishedCount, equals: 1)
    try expect(spool.contents(), equals: [["a2"], ["a3"]])
  }
}

@Suite(.units) struct SpoolReplayScheduleTests {
  private let start: Instant = .past + .seconds(1)

  @Test func `the pause doubles up to ten minutes while a destination stays blocked`() {
    var schedule = ReplaySchedule()
    for seconds in [30, 60, 120, 240, 480, 600, 600] {
      schedule.recordReplay(leavingBlocked: [["", "a"]], at: start)
      #expect(schedule.nextReplay == start + .seconds(seconds))
    }
    schedule.recordReplay(leavingBlocked: [], at: start)
    #expect(schedule.nextReplay == .never)
    #expect(!schedule.isReplayDue(at: start + .seconds(3600), isAtEndOfInput: true))
    schedule.recordReplay(leavingBlocked: [["", "a"]], at: start)
    #expect(schedule.nextReplay == start + .seconds(30))
  }

  @Test func `another blocked destination does not postpone the replay`() {
    var schedule = ReplaySchedule()
    schedule.block(["", "a"], at: start)
    schedule.block(["", "b"], at: start + .seconds(20))
    #expect(schedule.blockedDestinations == [["", "a"], ["", "b"]])
    #expect(!schedule.isReplayDue(at: start + .seconds(29), isAtEndOfInput: false))
    #expect(schedule.isReplayDue(at: start + .seconds(30), isAtEndOfInput: false))
  }

  @Test func `the end of the input brings the replay forward, unless an attempt has just failed`() {
    var schedule = ReplaySchedule()
    schedule.recordOutage(at: start)
    #expect(!schedule.isReplayDue(at: start + .milliseconds(999), isAtEndOfInput: true))
    #expect(schedule.isReplayDue(at: start + .seconds(1), isAtEndOfInput: true))
  }
}
