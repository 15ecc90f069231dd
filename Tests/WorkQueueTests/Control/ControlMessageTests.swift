import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests the control requests of `ps`, `cancel` and `pause`, and the replies of workers.
@Suite(.units) struct ControlMessageTests {
  @Test(arguments: [
    ControlRequest(.list), .init(.list, argument: "7c"), .init(.cancel, argument: "7c1e"),
    .init(.pause, argument: "db1:42"), .init(.resume, argument: "db1:42"),
  ])
  func `a request is read as it was written`(request: ControlRequest) {
    #expect(ControlRequest(request.message) == request)
    #expect(request.message.body.isEmpty)
  }

  @Test(arguments: [(0, 0, 0), (1, 1, 0), (64, 64, 0), (65, 64, 1), (128, 64, 64), (200, 64, 136)])
  func `further routing keys fill CC up to its limit, and then BCC`(count: Int, ccCount: Int, bccCount: Int) {
    let keys = (0..<count).map { "key\($0)" }
    func header(_ keys: ArraySlice<String>) -> FieldValue? {
      keys.isEmpty ? nil : .array(keys.map { .text($0) })
    }
    let message = ControlRequest(.list).message(alsoRoutedBy: keys[...])
    #expect(message.properties.headers?["CC"] == header(keys.prefix(ccCount)))
    #expect(message.properties.headers?["BCC"] == header(keys.suffix(bccCount)))
    #expect(ControlRequest(message) == ControlRequest(.list))
  }

  /// In containers, processes on several machines can have the same host name and PID.
  @Test func `workers of the same name and number are told from each other`() throws {
    let workerIDs = try (1...2).map { instance in
      var reply = makeReply(taskCount: 1)
      reply.instanceID = instance
      return try #require(ControlReply(reply.messages[0])).workerID
    }
    #expect(Set(workerIDs).count == 2)
  }

  @Test func `an unknown request is ignored`() {
    var message = ControlRequest(.list).message
    message.properties.headers = ["x-workq-request": .text("dance")]
    #expect(ControlRequest(message) == nil)
    #expect(ControlRequest(Message(body: [])) == nil)
  }

  private func makeReply(taskCount: Int) -> ControlReply {
    var task = ControlTaskInfo()
    task.messageID = "7c1e"
    task.elapsed = .milliseconds(1500)
    task.progress = "40 %"
    task.bodyPrefix = "a \"b\"\n"
    var reply = ControlReply()
    reply.host = "db1"
    reply.pid = 42
    reply.isConsuming = true
    reply.runningCount = taskCount
    reply.tasks = Array(repeating: task, count: taskCount)
    return reply
  }

  @Test func `a reply is read as it was written`() {
    #expect(makeReply(taskCount: 3).messages.map(ControlReply.init) == [makeReply(taskCount: 3)])
    #expect(ControlReply(ControlRequest(.list).message) == nil)
  }

  /// Such a reply would pass for that of an idle worker, so that `wait` would end while the worker has tasks.
  @Test(arguments: [
    #"{"host":"db1","pid":42,"running":1}"#, #"{"host":"db1","pid":42,"queue":"q","running":1}"#,
  ])
  func `a reply without the keys that every worker sends is ignored`(json: String) {
    var message = Message(body: [])
    message.properties.headers = ["x-workq-answer": .text(json)]
    #expect(ControlReply(message) == nil)
  }

  @Test func `a reply with many tasks needs several messages`() throws {
    let reply = makeReply(taskCount: 2000)
    let messages = reply.messages
    let parts = messages.compactMap(ControlReply.init)
    #expect(parts.flatMap(\.tasks) == reply.tasks)
    #expect(parts.map(\.isContinuation) == [false] + Array(repeating: true, count: messages.count - 1))
    for message in messages {
      guard case .octets(let header)? = message.properties.headers?["x-workq-answer"] else {
        throw Program.Failed(message: "there is no reply")
      }
      #expect(header.count < 66_000)
    }
  }

  @Test(
    arguments: [
      ("progress=40% page 12", nil, "40% page 12"), ("#7 progress=1/3\r", 7, "1/3"),
      (#"{"task":7,"progress":"half"}"#, 7, "half"), (#"{"progress":0.5}"#, nil, "0.5"),
    ] as [(String, Int?, String)])
  func `a line of progress has a text, and maybe a task`(line: String, task: Int?, text: String) {
    #expect(ResultLine(Array(line.utf8)[...]) == ResultLine(taskNumber: task, progress: text))
  }

  @Test(arguments: [
    "0", "progres=1", "#x progress=1", #"{"exit_status":0,"progress":"1"}"#,
    "65 progress=1",
  ])
  func `other lines are none`(line: String) { #expect(ResultLine(Array(line.utf8)[...])?.progress == nil) }

  @Test func `a worker goes on when the last of several pauses is over`() {
    let queue = TaskQueue("q")
    for process in ["one", "other"] { _ = queue.pauses.recordPause(by: process) }
    _ = queue.pauses.recordResume(by: "one")
    #expect(queue.isPaused)
    _ = queue.pauses.recordResume(by: "other")
    #expect(!queue.isPaused)
  }
}
