import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

/// Tests how `publish --wait` counts the completions of its tasks.
@Suite(.units) struct AwaitedTasksTests {
  private func tasks(_ numbers: ClosedRange<Int>) -> AwaitedTasks {
    var tasks = AwaitedTasks()
    for number in numbers { tasks.add(number) }
    return tasks
  }

  @Test func `a completion that comes twice counts once`() {
    var tasks = tasks(1...3)
    let wereNew = [1, 1, 2, 2].map { tasks.record(Completion(taskNumber: $0, status: .done)) }
    #expect(wereNew == [true, false, true, false])
    #expect(tasks.doneCount == 2)
    #expect(tasks.pendingNumbers == [3])
  }

  @Test func `a parked task can still be done, and a done one stays it`() {
    var tasks = tasks(1...1)
    tasks.record(Completion(taskNumber: 1, status: .parked, reason: "exit status 3"))
    #expect(tasks.failures.map(\.reason) == ["exit status 3"])
    tasks.record(Completion(taskNumber: 1, status: .done))
    tasks.record(Completion(taskNumber: 1, status: .parked, reason: "exit status 3"))
    #expect(tasks.failures.map(\.reason) == [])
    #expect(tasks.doneCount == 1)
  }

  @Test(arguments: [
    ([Completion.Status.parked, .retried], 1), ([.retried, .parked], 1),
    ([.parked, .retried, .parked], 0), ([.parked, .parked, .retried], 0), ([.parked, .done, .retried], 0),
    ([.parked, .dropped, .retried], 0),
  ])
  func `a retried task is awaited again, in whichever order its completions arrive`(
    statuses: [Completion.Status], pendingCount: Int
  ) {
    var tasks = tasks(1...1)
    for status in statuses { tasks.record(Completion(taskNumber: 1, status: status)) }
    #expect(tasks.pendingCount == pendingCount)
    #expect(tasks.count == 1)
  }

  @Test func `a task that is parked again has its last reason`() {
    var tasks = tasks(1...1)
    tasks.record(Completion(taskNumber: 1, status: .parked, reason: "first"))
    tasks.record(Completion(taskNumber: 1, status: .retried))
    tasks.record(Completion(taskNumber: 1, status: .parked, reason: "second"))
    #expect(Array(tasks.failures) == [.init(taskNumber: 1, status: .parked, reason: "second")])
  }

  @Test func `ignores tasks of others`() {
    var tasks = tasks(5...5)
    let wereNew = [-1, 0, 4, 6, .max].map { tasks.record(Completion(taskNumber: $0, status: .done)) }
    #expect(!wereNew.contains(true))
    #expect(tasks.pendingCount == 1)
  }

  @Test func `keeps 250 reasons, and counts the others together`() {
    var tasks = tasks(1...260)
    for number in 1...260 {
      tasks.record(Completion(taskNumber: number, status: .parked, reason: "reason \(number)"))
    }
    #expect(tasks.failedCount == 260)
    let reasons = tasks.failures.map(\.reason)
    #expect(reasons[249] == "reason 250")
    #expect(Set(reasons[250...]) == ["other reasons"])
  }

  @Test func `one message has the completions of many tasks`() {
    let completions = [
      Completion(taskNumber: 17, status: .done),
      Completion(taskNumber: 18, status: .parked, reason: "exit status 3\nand more"),
      Completion(taskNumber: 19, status: .forwarded, reason: "next queue"),
    ]
    let message = Message(body: Array((completions.map(\.encodedLines).joined() + "nonsense\n7\n").utf8))
    let reasons = Completion.all(in: message).map(\.reason)
    #expect(reasons == ["", "exit status 3 and more", "next queue"])
  }

  @Test(arguments: [[], [0xff, 0x0a, 0x20], Array("a.csv".utf8)])
  func `a failure carries its body in a line of its own`(body: [UInt8]) {
    let completion = Completion(taskNumber: 18, status: .parked, reason: "exit status 3", bodyExcerpt: body)
    #expect(completion.encodedLines.hasSuffix("\nparked 18 exit status 3\n"))
    #expect(Completion.all(in: Message(body: Array(completion.encodedLines.utf8))) == [completion])
  }

  @Test func `keeps three bodies for each reason, and none of a task that was retried`() {
    var tasks = AwaitedTasks()
    func park(_ number: Int, _ reason: String) {
      tasks.add(number)
      tasks.record(Completion(taskNumber: number, status: .parked, reason: reason, bodyExcerpt: [65]))
    }
    for number in 1...100 { park(number, "common") }
    park(101, "rare")
    tasks.record(Completion(taskNumber: 2, status: .retried))
    park(102, "common")
    #expect(tasks.failures.filter { $0.bodyExcerpt != nil }.map(\.taskNumber) == [1, 3, 101, 102])
  }

  @Test func `a task names its number and the queue for its completion`() {
    let waiter = Completion.waiter(in: [
      TaskHeaders.waiter: Completion.waiterHeader(taskNumber: 7, queue: "a queue.worker.1")
    ])
    #expect(waiter?.number == 7)
    #expect(waiter?.queue == "a queue.worker.1")
    #expect(Completion.waiter(in: [TaskHeaders.waiter: .text("x")]) == nil)
  }
}
