import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests how `SpooledPublish` chooses between the broker and the spool.
@Suite(.alone) final class SpoolFallbackTests {
  /// An input with fixed tasks, which records what becomes of them.
  private struct Input: SpoolableSource {
    let system: ScriptedEnvironment
    var unread: ArraySlice<String>
    /// How long it takes to read one task for the spool.
    var readTime: Duration = .zero
    var heldBack: [PublishTask] = []
    var hasStoppedReading: Bool = false
    var hasOutputFailed: Bool = false
    var replaySchedule: ReplaySchedule = ReplaySchedule()
    var persistentSpoolReason: AMQPError?
    var reconnectCount: Int = 0
    var spooledCount: Int = 0
    var failedCount: Int = 0
    var abortError: AMQPError?

    private mutating func read() -> PublishTask? {
      guard let body = unread.popFirst() else {
        hasStoppedReading = true
        return nil
      }
      return PublishTask(number: unread.startIndex, envelope: SpoolFixture.envelope(body))
    }

    mutating func next() -> SourceItem {
      while let task = read() {
        guard replaySchedule.blockedDestinations.contains(task.envelope.destinationKey) else {
          return .task(task)
        }
        heldBack.append(task)
      }
      return .end
    }

    mutating func handleResult(of task: PublishTask, error: AMQPError?) {
      guard let error else { return }
      handleAbandonedTask(task, error: error)
      replaySchedule.block(task.envelope.destinationKey, at: system.now)
    }

    mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError) {
      if error.kind.isRecoverable { heldBack.append(task) } else { failedCount += 1 }
    }

    mutating func takeTasksToSpool(readingUntil deadline: Instant?) -> [PublishTask] {
      while let deadline, system.now < deadline {
        guard let task = read() else { break }
        heldBack.append(task)
        system.advance(by: readTime)
      }
      defer { heldBack = [] }
      return heldBack
    }

    func mayReconnectAtOnce(after error: AMQPError) -> Bool { error.kind == .connectionLost }
    mutating func recordReconnect() { reconnectCount += 1 }
    mutating func didFinishFirstReplay() {}
    mutating func recordSpooled(_ tasks: [PublishTask]) { spooledCount += tasks.count }
    mutating func didFailToSpool(_ tasks: [PublishTask], because error: SpoolingError) {
      failedCount += tasks.count
    }
    mutating func abort(with error: AMQPError) { abortError = error }
  }

  private let spool: SpoolFixture
  private var publisher: ScriptedPublisher = ScriptedPublisher()
  private var input: Input

  init() throws {
    spool = try SpoolFixture()
    input = Input(system: spool.system, unread: [])
  }

  @discardableResult
  private func publish(
    _ bodies: String..., unlessWaiting count: Int? = nil
  ) throws -> SpooledPublish.PublishResult {
    input.unread = bodies[...]
    let queues = QueueFamily(workQueue: "a", relatedNames: [])
    let limit = count.map { SpooledPublish.BacklogLimit(queues: queues, count: $0) }
    var publish = SpooledPublish(
      options: spool.options, environment: spool.system.environment, report: spool.record)
    return try publish.run(&input, using: &publisher, unless: limit)
  }

  @Test func `publishes the spooled tasks before the new ones`() throws {
    try spool.add(["a1"])
    try publish("a2", "a3")
    #expect(publisher.confirmed == ["a1", "a2", "a3"])
    #expect(spool.events == [])
    try expect(spool.contents(), equals: [])
  }

  @Test func `spools the tasks while the broker is unreachable, and reports the reason`() throws {
    publisher.alarm = { SpoolFixture.unreachable }
    try publish("a1", "a2")
    #expect(input.spooledCount == 2)
    #expect(publisher.alarmCheckCount == 1)
    #expect(spool.events == [.keepingTasks(because: SpoolFixture.unreachable)])
    try expect(spool.contents(), equals: [["a1", "a2"]])
  }

  @Test func `replays the spool after thirty seconds, and then publishes directly again`() throws {
    let recovery = spool.system.now + .seconds(1)
    publisher.alarm = { [spool] in spool.system.now < recovery ? SpoolFixture.unreachable : nil }
    input.readTime = .seconds(15)
    try publish("a1", "a2", "a3")
    #expect(input.spooledCount == 2)
    #expect(publisher.confirmed == ["a1", "a2", "a3"])
    try expect(spool.contents(), equals: [])
  }

  @Test func `replays the spool at once after a lost connection`() throws {
    var responses: [ScriptedPublisher.Response] = [.giveUp(SpoolFixture.lost)]
    publisher.respond = { _ in responses.popLast() ?? .confirm }
    try publish("a1", "a2")
    #expect(input.reconnectCount == 1)
    #expect(input.spooledCount == 1)
    #expect(publisher.confirmed == ["a1", "a2"])
  }

  @Test func `a new task does not overtake a spooled task of a full queue`() throws {
    try spool.add(["a1"])
    publisher.respond = { $0 == "a1" ? .fail(SpoolFixture.queueFull) : .confirm }
    try publish("a2", "b1")
    #expect(publisher.sent == ["a1", "b1"])
    try expect(spool.contents(), equals: [["a1"], ["a2"]])
  }

  @Test func `spools the tasks while another process holds the lock`() throws {
    let other = try spool.open()
    try expect(other.lock(until: .past), equals: true)
    try publish("a1")
    #expect(publisher.sent == [])
    // The lock is tried before the input, and again at its end.
    #expect(spool.events == [.lockedByAnotherProcess, .lockedByAnotherProcess])
    try expect(texts(other), equals: ["a1"])
  }

  @Test func `an error that no later attempt can overcome ends the publish`() throws {
    let error = AMQPError(.preconditionFailed, operation: "declare", detail: "other properties")
    publisher.respond = { _ in .giveUp(error) }
    try publish("a1", "a2")
    #expect(input.abortError == error)
    #expect(input.unread == ["a2"])
    try expect(spool.contents(), equals: [])
  }

  @Test func `a spool that cannot be used keeps no task from the broker`() throws {
    spool.options.disk.intercept = { _ in EROFS }
    publisher.respond = { $0 == "a1" ? .fail(SpoolFixture.queueFull) : .confirm }
    let error = #expect(throws: SpoolingError.self) { try publish("a1", "b1") }
    #expect(error?.brokerError == nil)
    #expect(spool.events.first == error.map { .replayFailed($0.spoolError) })
    #expect(publisher.confirmed == ["b1"])
    #expect(input.failedCount == 1)
  }

  @Test func `tasks fail with both reasons if the broker is unreachable and the disk is full`() throws {
    spool.options.disk.intercept = { $0.name == .write ? ENOSPC : nil }
    publisher.alarm = { SpoolFixture.unreachable }
    let error = #expect(throws: SpoolingError.self) { try publish("a1") }
    #expect(error?.brokerError == SpoolFixture.unreachable)
    #expect(error?.spoolError.errorNumber == ENOSPC)
    #expect(input.spooledCount == 0)
    #expect(input.failedCount == 1)
  }

  @Test func `the waiting limit counts the ready tasks and the spooled tasks of the queue`() throws {
    try spool.add(["a1", "a2", "b1"])
    publisher.respond = { _ in .fail(SpoolFixture.queueFull) }
    publisher.readyCount = .success(3)
    try expect(publish("a3", unlessWaiting: 5), equals: .skipped(queue: "a", backlogCount: 5))
    #expect(input.unread == ["a3"])
    try expect(publish("a3", unlessWaiting: 6), equals: .finished)
    #expect(input.spooledCount == 1)
  }

  @Test func `spools the task if the broker fails while it counts for the waiting limit`() throws {
    publisher.readyCount = .failure(SpoolFixture.unreachable)
    try expect(publish("a1", unlessWaiting: 1), equals: .finished)
    #expect(spool.events == [.keepingTasks(because: SpoolFixture.unreachable)])
    try expect(spool.contents(), equals: [["a1"]])
  }

  @Test func `the waiting limit does not hide an error that no later attempt can overcome`() throws {
    try spool.add(["a1"])
    let error = AMQPError(.protocolViolation, operation: "read from the broker", detail: "it sent nonsense")
    publisher.alarm = { error }
    try expect(publish("a2", unlessWaiting: 1), equals: .finished)
    #expect(input.abortError == error)
  }
}
