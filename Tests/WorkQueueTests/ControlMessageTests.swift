import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// The messages between `ps`, `cancel`, `pause` and workers.
@Suite(.units) struct ControlMessageTests {
  @Test(arguments: [
    ControlRequest(.list), .init(.list, argument: "7c"), .init(.cancel, argument: "7c1e"),
    .init(.pause, argument: "db1:42"),
    .init(.resume, argument: "db1:42"),
  ])
  func `a request is read as it was written`(request: ControlRequest) {
    #expect(ControlRequest(request.message) == request)
    #expect(request.message.body.isEmpty)
  }

  /// In containers, processes on several machines can have the same host name and number.
  @Test func `workers of the same name and number are told from each other`() throws {
    let names = try (1...2).map { instance in
      var answer = answer(tasks: 1)
      answer.instanceID = instance
      return try #require(ControlReply(answer.messages[0])).workerID
    }
    #expect(Set(names).count == 2)
  }

  @Test func `an unknown request is ignored`() {
    var message = ControlRequest(.list).message
    message.properties.headers = ["x-workq-request": .text("dance")]
    #expect(ControlRequest(message) == nil)
    #expect(ControlRequest(Message(body: [])) == nil)
  }

  private func answer(tasks: Int) -> ControlReply {
    var (answer, task) = (ControlReply(), ControlTaskInfo())
    (answer.host, answer.pid, answer.isConsuming) = ("db1", 42, true)
    (task.messageID, task.elapsed, task.progress, task.bodyPrefix) = (
      "7c1e", .milliseconds(1500), "40 %", "a \"b\"\n"
    )
    answer.runningCount = tasks
    answer.tasks = Array(repeating: task, count: tasks)
    return answer
  }

  @Test func `an answer is read as it was written`() {
    #expect(answer(tasks: 3).messages.map(ControlReply.init) == [answer(tasks: 3)])
    #expect(ControlReply(ControlRequest(.list).message) == nil)
  }

  @Test func `an answer with many tasks needs several messages`() throws {
    let answer = answer(tasks: 2000)
    let messages = answer.messages
    let parts = messages.compactMap(ControlReply.init)
    #expect(parts.flatMap(\.tasks) == answer.tasks)
    #expect(parts.map(\.isContinuation) == [false] + Array(repeating: true, count: messages.count - 1))
    for message in messages {
      guard case .octets(let header)? = message.properties.headers?["x-workq-answer"] else {
        throw Program.Failed(message: "there is no answer")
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
    "0", "progres=1", "#x progress=1", #"{"status":0,"progress":"1"}"#, #"{"exit_status":0,"progress":"1"}"#,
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
