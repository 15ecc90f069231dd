import AMQP
import Dispatch
import Synchronization
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct PlannerTests {
  private func makeTask(_ message: Message = Message(body: []), isRedelivered: Bool = false) -> HeldTask {
    HeldTask(Delivery(message, isRedelivered: isRedelivered), from: TaskQueue("q"), at: .now)
  }

  /// A task of this number of attempts that has just ended.
  private func plan(
    _ outcome: RunResult, attempt: Int = 1, _ set: (inout Worker.Options) -> Void = { _ in }
  ) -> Plan {
    let planner = WorkerFixture(configure: set).settler.planner
    let task = makeTask()
    task.beginAttempt(number: 1, attempt: attempt, at: .now)
    let result = AttemptResult(of: task, runResult: outcome)
    result.apply(planner.verdict(on: result, isProbe: false, at: .now))
    return planner.plan(after: result, on: nil)
  }

  @Test func `a failed task is acknowledged when its copy is confirmed, and held if there can be none`() {
    #expect(
      plan(.exited(1))
        == .publish(
          .retryQueue(delay: .seconds(10)), then: .settle(.ack, as: .retried), refused: .leaveUnacked,
          late: nil))
    #expect(
      plan(.exited(1), attempt: 5)
        == .publish(.failedQueue, then: .settle(.ack, as: .parked), refused: .leaveUnacked, late: nil))
    #expect(plan(.exited(0)) == .settle(.ack, as: .done))
    #expect(plan(.interrupted) == .settle(.nackRequeue, as: .released))
  }

  @Test func `a task is parked when the next queue refuses its output for ever`() {
    guard
      case .publish(.nextQueue, let then, let refused, nil) = plan(
        .exited(0), { $0.outputRouting.nextQueue = "next" })
    else {
      Issue.record("it has another plan")
      return
    }
    #expect(refused.publishes)
    #expect(then == .settle(.ack, as: .done))
  }

  @Test func `a task that may kill its worker is replaced first, and run as it is if that fails`() {
    let plan = WorkerFixture().settler.planner.planRun(
      of: makeTask(isRedelivered: true), after: .replace(recordedStarts: 1))
    #expect(
      plan
        == .publish(
          .replacement(recordedStarts: 1), then: .settle(.ack, as: .uncounted), refused: .start, late: .start)
    )
  }

  /// A refused connection does not show that the caller has gone.
  @Test func `a retried call is run when nobody can ask whether its caller still waits`() throws {
    let broker = try FakeBroker { _ in }
    broker.stop()
    let worker = WorkerFixture(at: broker.address)
    let settler = worker.settler
    let task = makeTask()
    worker.tasks.add(task)
    settler.follow(
      .publish(.replyQueueCheck, then: .start, refused: .endWithoutRun(.callerGone), late: .start), for: task)
    while task.state == .publishing {
      settler.advancePublishes()
      var loop = EventLoop()
      settler.watch(on: &loop)
      loop.wait(until: min(settler.nextDeadline, .after(.milliseconds(10))))
    }
    #expect(task.plan == .start)
  }

  /// Two tasks of a batch that has ended, whose output is to be published.
  private func endBatch(_ worker: WorkerFixture, ids: [String?]) -> [HeldTask] {
    let queue = worker.queues[0]
    let shared = BatchOutput(taskCount: 2)
    return ids.enumerated().map { index, id in
      var message = Message(body: [])
      message.properties.messageID = id
      message.properties.timestamp = 1
      let task = HeldTask(Delivery(message, number: index + 1), from: queue, at: .now)
      worker.tasks.add(task)
      worker.tasks.move(task, to: .running)
      _ = worker.settler.finishAttempt(
        AttemptResult(of: task, runResult: .exited(0), output: [1], batchOutput: shared), isProbe: false)
      return task
    }
  }

  /// Another worker may get the task whose turn it was to publish the output.
  @Test func `all tasks of a batch wait for their deliveries when both connections are lost`() throws {
    let broker = try FakeBroker { _ in }
    broker.stop()
    let worker = WorkerFixture(at: broker.address) { $0.outputRouting.nextQueue = "next" }
    let settler = worker.settler
    let tasks = endBatch(worker, ids: ["1", "2"])
    tasks[0].currentPublish?.sentAt = .now
    worker.tasks.orphanTasks(of: worker.queues[0])
    #expect(tasks.map(\.state) == [.publishing, .publishing])
    try waitUntil("the broker has refused the connection") {
      settler.advancePublishes()
      return tasks[0].state == .awaitingRedelivery
    }
    #expect(tasks[1].state == .awaitingRedelivery)
  }

  @Test func `a task of a batch waits for its delivery when the one that publishes their output cannot`() {
    let worker = WorkerFixture { $0.outputRouting.nextQueue = "next" }
    let tasks = endBatch(worker, ids: [nil, "2"])
    tasks[0].currentPublish?.sentAt = .now
    worker.tasks.orphanTasks(of: worker.queues[0])
    #expect(tasks.map(\.state) == [.settled, .awaitingRedelivery])
  }

  /// Another worker may have the task by then, and publish its own.
  @Test func `an output that its queue nacks is not sent again when the connection of its task is lost`()
    throws
  {
    let isLost = DispatchSemaphore(value: 0)
    let sent = Mutex(0)
    let broker = try FakeBroker { client in
      while let frame = client.read() {
        if frame.method == [20, 10] { client.send(frame.channel, [20, 11], long("")) }
        guard frame.type == 3 else { continue }
        sent.withLock { $0 += 1 }
        isLost.wait()
        client.send(frame.channel, [60, 120], number(UInt64(1)) + [0])
      }
    }
    defer { broker.stop() }
    let worker = WorkerFixture(at: broker.address) { $0.outputRouting.nextQueue = "next" }
    let settler = worker.settler
    let task = endBatch(worker, ids: ["1"])[0]
    try waitUntil("the output is sent") {
      settler.advancePublishes()
      return task.currentPublish?.sentAt != .never
    }
    worker.tasks.orphanTasks(of: worker.queues[0])
    #expect(task.state == .publishing)
    isLost.signal()
    try waitUntil("the broker has declined it") {
      settler.advancePublishes()
      return task.state == .awaitingRedelivery
    }
    let count = sent.withLock { $0 }
    #expect(count == 1)
  }

  @Test func `a cancelled task is parked when it has failed, whatever else happens to failed tasks`() {
    for action in [RetryPolicy.Action.drop, .retry, .requeue] {
      let planner = WorkerFixture { $0.retryPolicy.failureAction = action }.settler.planner
      let task = makeTask()
      task.cancellers.append(("caller", .localDefault))
      let result = AttemptResult(of: task, runResult: .exited(1))
      #expect(planner.verdict(on: result, isProbe: false, at: .now).decision == .park)
    }
  }

  // MARK: Random lives

  /// What a task's runs do.
  private enum Habit: CaseIterable { case succeeds, fails, kills }

  /// A queue with all copies of one task, and workers that follow its plans.
  private struct Life: ~Copyable {
    static let newWorker = RedeliveryPolicy(jobs: 1, tasksPerJob: 1, retriesByBroker: false, maxTime: nil)

    var random: SeededRandom
    let habit: Habit
    let isQuorum: Bool
    let options: Worker.Options
    let planner: Planner
    var redeliveries = Life.newWorker
    var copies: [(message: Message, returns: Int)] = [(Message(body: [1]), 0)]
    var runs = 0
    var deaths = 0
    var done = 0
    var parked = 0
    var faults = 0
    var plans: [Plan] = []
    /// The percentage of publishes that are not confirmed; smaller shares of the runs crash or are interrupted.
    var trouble: Int

    init(seed: UInt64) {
      var random = SeededRandom(seed: seed)
      func pick<Value>(_ values: [Value]) -> Value { values[Int.random(in: values.indices, using: &random)] }
      habit = pick(Habit.allCases)
      isQuorum = pick([true, false])
      trouble = pick([0, 20])
      var policy = RetryPolicy()
      policy.maxAttempts = pick([1, 5, 0])
      policy.failureAction = pick([.retry, .requeue, .park])
      var options = Worker.Options()
      options.retryPolicy = policy
      self.options = options
      planner = Planner(policy: policy, outputRouting: options.outputRouting)
      self.random = random
    }

    private mutating func isHit(_ percent: Int) -> Bool {
      let isHit = Int.random(in: 0..<100, using: &random) < percent
      if isHit { faults += 1 }
      return isHit
    }

    /// Delivers the first copy, and follows its plan to the end.
    mutating func step(_ deliver: (Message, _ isRedelivered: Bool) -> HeldTask) {
      var (message, returns) = copies.removeFirst()
      if isQuorum, returns > 0 {
        message.properties.headers = message.properties.headers ?? FieldTable()
        message.properties.headers?["x-delivery-count"] = .int64(Int64(returns))
      }
      let task = deliver(message, returns > 0)
      defer { task.result = nil }
      let action = redeliveries.takeTurn(of: task.history, runningCount: 0, at: .now) { true }
      var plan = planner.planRun(of: task, after: action)
      while true {
        plans.append(plan)
        switch plan {
        case .start:
          runs += 1
          if habit == .kills || isHit(trouble / 10) {
            redeliveries = Self.newWorker
            deaths += 1
            return copies.insert((message, returns + 1), at: 0)
          }
          plan = end(task, isHit(trouble / 4) ? .interrupted : .exited(habit == .fails ? 1 : 0))
        case .endWithoutRun(let outcome): plan = end(task, outcome)
        case .rejoinRun(let otherwise): plan = otherwise
        case .settle(.ack, _): return
        case .settle, .leaveUnacked: return copies.insert((message, returns + 1), at: 0)
        case .publish(let destination, let then, let refused, let late):
          task.plan = plan
          let isConfirmed = !isHit(trouble)
          // An unconfirmed copy may arrive nevertheless.
          if isConfirmed || Bool.random(using: &random) {
            let copy = TaskPublish(for: task, to: destination, options: options, on: nil, at: .now).message
            if destination == .failedQueue { parked += 1 } else { copies.append((copy, 0)) }
          }
          plan = isConfirmed ? then : Bool.random(using: &random) ? refused : late ?? .leaveUnacked
        }
      }
    }

    private mutating func end(_ task: HeldTask, _ outcome: RunResult) -> Plan {
      task.beginAttempt(number: runs, attempt: options.retryPolicy.attempt(of: task.delivery), at: .now)
      let result = AttemptResult(of: task, runResult: outcome)
      result.apply(planner.verdict(on: result, isProbe: false, at: .now))
      if result.decision == .ack { done += 1 }
      task.result = result
      return planner.plan(after: result, on: nil)
    }
  }

  @Test func `a task is never lost, and comes to the end that its runs deserve`() {
    for seed in Fuzz.cases(300) {
      var life = Life(seed: UInt64(seed))
      var steps = 0
      while !life.copies.isEmpty, steps < 300 {
        if steps == 50 { life.trouble = 0 }
        life.step { makeTask($0, isRedelivered: $1) }
        steps += 1
        if life.copies.isEmpty, life.done + life.parked == 0 { break }
      }
      let policy = life.options.retryPolicy
      let attempts = policy.failureAction == .park ? 1 : policy.maxAttempts
      let isRight =
        switch life.habit {
        case .succeeds:
          life.done > 0 && (life.faults > 0 || life.runs == 1) && (life.deaths > 4 || life.parked == 0)
        case .fails where attempts == 0: life.parked == 0
        case .fails: life.parked > 0 && (life.faults > 0 || life.runs == attempts)
        // The first starts are not recorded.
        case .kills: life.parked > 0 && (life.faults > 0 || life.runs <= 17)
        }
      guard !isRight else { continue }
      let plans = life.plans.suffix(20).map { "\($0)" }.joined(separator: "\n")
      Issue.record("seed \(seed), \(life.habit), \(life.runs) runs, \(policy):\n\(plans)")
    }
  }
}
