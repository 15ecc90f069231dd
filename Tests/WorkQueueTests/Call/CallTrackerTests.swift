import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) final class CallTrackerTests {
  /// An input whose records are fixed.
  private struct Input: CallSource {
    var requests: ArraySlice<CallRequest>
    var lastRecordNumber: Int = 0

    mutating func readRequest() -> CallRequest {
      guard let request = requests.popFirst() else { return .end }
      lastRecordNumber += 1
      return request
    }
  }

  private let system: ScriptedEnvironment = ScriptedEnvironment()
  private let lost: AMQPError = AMQPError(
    .connectionLost, operation: "publish", detail: "the connection was lost")
  /// The numbers of the calls in the order in which they have ended.
  private var endedNumbers: [Int] = []
  /// The numbers and the results of the calls that were reported in order.
  private var orderedNumbers: [Int] = []
  private var orderedResults: [PendingCall.Result] = []

  private func request(_ number: Int, delay: Duration? = nil) -> CallRequest {
    var message = Message(body: [])
    message.properties.messageID = "message \(number)"
    return .task(PublishTask(number: number, envelope: Envelope(message, routingKey: "q", delay: delay)))
  }

  /// Returns a tracker whose timeout is ten seconds.
  private func tracker(
    _ requests: CallRequest..., concurrency: Int = 10, isBatch: Bool = true
  ) -> CallTracker<Input> {
    let options = CallOptions(queue: "q", concurrency: concurrency, timeout: .seconds(10), isBatch: isBatch)
    let input = Input(requests: requests[...])
    return CallTracker(source: input, options: options, environment: system.environment) { event in
      switch event {
      case .ended(let call, _):
        self.endedNumbers.append(call.number)
      case .endedInOrder(let call, let result):
        self.orderedNumbers.append(call.number)
        self.orderedResults.append(result)
      }
    }
  }

  /// Takes all tasks that the tracker would let a publisher send now.
  private func takeTasks(from calls: inout CallTracker<Input>) -> [PublishTask] {
    var tasks: [PublishTask] = []
    while case .task(let task) = calls.next() { tasks.append(task) }
    return tasks
  }

  private func reply(to task: PublishTask) -> Message {
    reply(correlationID: task.envelope.message.properties.correlationID)
  }

  private func reply(correlationID: String?) -> Message {
    var message = Message(body: [])
    message.properties.correlationID = correlationID
    return message
  }

  @Test func `a request is transient, expires with its call, and has its own correlation id`() {
    var calls = tracker(request(1), request(2))
    let properties = takeTasks(from: &calls).map(\.envelope.message.properties)
    #expect(properties[0].replyTo == DirectReply.pseudoQueue)
    #expect(properties[0].deliveryMode == .transient)
    #expect(properties[0].expiration == "10000")
    #expect(Set(properties.compactMap(\.correlationID)).count == 2)
  }

  @Test func `a reply that overtakes another is held back, and still counts against the concurrency`() {
    var calls = tracker(request(1), request(2), request(3), concurrency: 2)
    let tasks = takeTasks(from: &calls)
    #expect(tasks.map(\.number) == [1, 2])
    calls.handleReply(reply(to: tasks[1]))
    #expect(orderedNumbers == [])
    #expect(takeTasks(from: &calls).isEmpty)
    calls.handleReply(reply(to: tasks[0]))
    #expect(endedNumbers == [2, 1])
    #expect(orderedNumbers == [1, 2])
    #expect(takeTasks(from: &calls).map(\.number) == [3])
  }

  @Test func `a batch accepts a reply by message id, and ignores unknown and repeated replies`() {
    var calls = tracker(request(1), request(2))
    let tasks = takeTasks(from: &calls)
    for id in [nil, "unknown", "message 2"] { calls.handleReply(reply(correlationID: id)) }
    calls.handleReply(reply(to: tasks[1]))
    #expect(endedNumbers == [2])
  }

  @Test func `a single call accepts a reply without a correlation id`() {
    var calls = tracker(request(1), concurrency: 1, isBatch: false)
    _ = takeTasks(from: &calls)
    #expect(calls.hasFinishedAllCalls == false)
    calls.handleReply(reply(correlationID: nil))
    #expect(calls.hasFinishedAllCalls == true)
    #expect(calls.failedCount == 0)
  }

  @Test func `records that cannot be published fail at their place in the input`() {
    var calls = tracker(
      request(1), .invalidRecord(reason: "no JSON"), request(3, delay: .seconds(10)), request(4))
    let tasks = takeTasks(from: &calls)
    let full = AMQPError(.unavailable, operation: "publish", detail: "full")
    calls.handleResult(of: tasks[1], error: full)
    calls.handleResult(
      of: tasks[0], error: AMQPError(.unroutable, operation: "publish", detail: "unroutable"))
    let reasons: [PendingCall.UnpublishedReason] = [
      .missingQueue("q"), .invalidRecord(reason: "no JSON"), .delayTooLong, .publishFailed(full),
    ]
    #expect(orderedNumbers == [1, 2, 3, 4])
    #expect(orderedResults == reasons.map { .refused($0) })
    #expect(calls.failedCount == 4)
  }

  @Test func `at its timeout, a confirmed call is late, and an unconfirmed call is lost`() {
    var calls = tracker(request(1), request(2))
    let deadline = system.now + .seconds(10)
    calls.handleResult(of: takeTasks(from: &calls)[0], error: nil)
    system.advance(by: .seconds(9))
    #expect(calls.expireOverdueCalls { lost } == deadline)
    #expect(endedNumbers == [])
    system.advance(by: .seconds(1))
    #expect(calls.expireOverdueCalls { lost } == .past)
    #expect(orderedResults == [.timedOut, .lost(lost, mayRun: true)])
    #expect(calls.expireOverdueCalls { lost } == .never)
  }

  @Test func `confirmed calls are published again in order after a lost connection`() {
    var calls = tracker(request(1), request(2), request(3))
    for task in takeTasks(from: &calls).prefix(2) { calls.handleResult(of: task, error: nil) }
    #expect(calls.awaitsReplies == true)
    calls.handleDisconnect()
    #expect(calls.awaitsReplies == false)
    #expect(takeTasks(from: &calls).map(\.number) == [1, 2])
  }

  @Test func `a call that has ended is not sent again after a lost connection`() {
    var calls = tracker(request(1))
    let task = takeTasks(from: &calls)[0]
    calls.handleResult(of: task, error: nil)
    calls.handleDisconnect()
    #expect(!task.isCancelled)
    system.advance(by: .seconds(10))
    _ = calls.expireOverdueCalls { lost }
    #expect(task.isCancelled)
  }

  @Test func `when no broker is reachable, only a call that was confirmed before may still run`() {
    var calls = tracker(request(1), request(2), request(3), concurrency: 2)
    calls.handleResult(of: takeTasks(from: &calls)[0], error: nil)
    calls.handleDisconnect()
    let unreachable = AMQPError(.unreachable, operation: "connect", detail: "connection refused")
    calls.abandonOpenCalls(because: unreachable)
    #expect(orderedResults == [.lost(unreachable, mayRun: true), .lost(unreachable, mayRun: false)])
    #expect(calls.firstUnreadRecord == 3)
  }

  @Test func `a stop starts no more calls, but awaits the open ones`() {
    var calls = tracker(request(1), request(2), concurrency: 1)
    let task = takeTasks(from: &calls)[0]
    system.isStopRequested = true
    #expect(calls.hasFinishedAllCalls == false)
    calls.handleReply(reply(to: task))
    #expect(takeTasks(from: &calls).isEmpty)
    #expect(calls.hasFinishedAllCalls == true)
  }

  @Test func `the headers of a reply give the exit status`() {
    let cases: [(headers: FieldTable, status: Int32, isFailure: Bool)] = [
      ([:], 0, false),
      ([TaskHeaders.exitStatus: .int64(3)], 3, true),
      ([TaskHeaders.exitStatus: .int64(256)], 1, true),
      ([TaskHeaders.signal: .int64(9)], 137, true),
      ([TaskHeaders.reason: .text("timed out")], 1, true),
      ([TaskHeaders.exitStatus: .int64(0), TaskHeaders.reason: .text("parked")], 0, true),
    ]
    for expected in cases {
      var reply = Message(body: [])
      reply.properties.headers = expected.headers
      #expect(PendingCall.Result.replied(reply).status == expected.status)
      #expect(PendingCall.Result.replied(reply).isFailure == expected.isFailure)
    }
  }
}
