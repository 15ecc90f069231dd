import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RedeliveryPolicyTests {
  typealias Action = RedeliveryPolicy.StartAction

  private let start = Instant.now

  /// A first delivery, or that of a copy with recorded starts.
  private static func fresh(starts: Int64? = nil) -> DeliveryHistory {
    DeliveryHistory(headers: starts.map { [TaskHeaders.starts: .int64($0)] })
  }

  /// A redelivery by a quorum queue.
  private static func quorum(count: Int64, starts: Int64 = 0) -> DeliveryHistory {
    DeliveryHistory(
      headers: ["x-delivery-count": .int64(count), TaskHeaders.starts: .int64(starts)], isRedelivered: true)
  }

  /// A redelivery by a quorum queue of RabbitMQ 4.3, whose count no nack raises.
  private static func crashed(count: Int64, starts: Int64 = 0) -> DeliveryHistory {
    let headers: FieldTable = [
      "x-delivery-count": .int64(count), "x-acquired-count": .int64(count),
      TaskHeaders.starts: .int64(starts),
    ]
    return DeliveryHistory(headers: headers, isRedelivered: true)
  }

  /// A delivery of a dead letter; RabbitMQ 4.3 continues the delivery count of the earlier queue.
  private static func deadLetter(count: Int64, acquired: Int64?) -> DeliveryHistory {
    var headers: FieldTable = [
      "x-delivery-count": .int64(count),
      "x-death": .array([.table(["queue": .text("first"), "reason": .text("delivery_limit")])]),
    ]
    headers["x-acquired-count"] = acquired.map { .int64($0) }
    return DeliveryHistory(headers: headers, isRedelivered: true)
  }

  /// A redelivery by a classic queue.
  private static func classic(starts: Int64 = 0) -> DeliveryHistory {
    DeliveryHistory(headers: [TaskHeaders.starts: .int64(starts)], isRedelivered: true)
  }

  private static func copy(_ starts: Int) -> Action { .replace(recordedStarts: starts) }

  private func makePolicy(
    jobs: Int = 1, tasksPerJob: Int = 1, retriesByBroker: Bool = false, maxTime: Duration? = nil
  ) -> RedeliveryPolicy {
    RedeliveryPolicy(jobs: jobs, tasksPerJob: tasksPerJob, retriesByBroker: retriesByBroker, maxTime: maxTime)
  }

  private func time(_ seconds: Double) -> Instant { start + .seconds(seconds) }

  /// Decides about the start of a task on a machine where a worker has crashed.
  private func next(
    _ history: DeliveryHistory, in policy: inout RedeliveryPolicy, running: Int = 0, at seconds: Double = 0
  ) -> Action {
    policy.takeTurn(of: history, runningCount: running, at: time(seconds)) { true }
  }

  // MARK: Rules 1 to 4

  @Test(
    arguments: [
      (fresh(), .start), (fresh(starts: 0), .start), (fresh(starts: 1), .start), (fresh(starts: 7), .start),
      (DeliveryHistory(headers: ["x-delivery-count": .int64(19)]), .start),
      (quorum(count: 1), .start), (quorum(count: 2), .start), (quorum(count: 3), copy(1)),
      (quorum(count: 4), copy(1)), (quorum(count: 5), .replaceOrPark(recordedStarts: 1, countedCrashes: 5)),
      (quorum(count: 2, starts: 3), copy(4)),
      (quorum(count: 3, starts: 3), .replaceOrPark(recordedStarts: 4, countedCrashes: 5)),
      (quorum(count: 1, starts: 1), copy(2)), (quorum(count: 1, starts: 4), copy(5)),
      (quorum(count: 1, starts: 5), .park(countedCrashes: 5)),
      (classic(), copy(1)), (classic(starts: 1), copy(2)), (classic(starts: 6), .park(countedCrashes: 6)),
    ] as [(DeliveryHistory, Action)])
  func `starts, replaces or parks the next task`(history: DeliveryHistory, action: Action) {
    var policy = makePolicy()
    #expect(next(history, in: &policy) == action)
  }

  @Test(arguments: [(classic(), true), (fresh(), false), (quorum(count: 1), false)])
  func `looks for a crash if the queue counts nothing, and starts the task if there was none`(
    history: DeliveryHistory, looks: Bool
  ) {
    var policy = makePolicy()
    var hasLooked = false
    let action = policy.takeTurn(of: history, runningCount: 0, at: start) {
      hasLooked = true
      return false
    }
    #expect(action == .start)
    #expect(hasLooked == looks)
  }

  /// Up to RabbitMQ 4.2, readings and orderly stops raise the count of a task in a full queue, too.
  @Test(
    arguments: [
      (quorum(count: 50), copy(1)), (crashed(count: 5), .replaceOrPark(recordedStarts: 1, countedCrashes: 5)),
    ] as [(DeliveryHistory, Action)])
  func `without a crash on this machine, parks only for a count that no nack raises`(
    history: DeliveryHistory, action: Action
  ) {
    var policy = makePolicy()
    #expect(policy.takeTurn(of: history, runningCount: 0, at: start) { false } == action)
  }

  @Test(
    arguments: [
      (crashed(count: 5), 3, 1, 0, [.replaceOrPark(recordedStarts: 1, countedCrashes: 5), copy(0), copy(0)]),
      (classic(), 3, 1, 0, [copy(1), copy(1), copy(1), .start]),
      (classic(), 3, 1, 2, [copy(1), .start, .start, .start]),
      (quorum(count: 3), 3, 1, 1, [copy(1), copy(1), copy(0), copy(0)]),
      (quorum(count: 3), 1, 3, 2, [copy(1), copy(1), copy(1), copy(0)]),
      (classic(starts: 1), 3, 1, 0, [copy(2), copy(1), copy(1), copy(1)]),
    ] as [(DeliveryHistory, Int, Int, Int, [Action])])
  func `records a start only for the suspects that can have been running`(
    history: DeliveryHistory, jobs: Int, tasksPerJob: Int, running: Int, actions: [Action]
  ) {
    var policy = makePolicy(jobs: jobs, tasksPerJob: tasksPerJob)
    let decided = actions.map { _ in next(history, in: &policy, running: running) }
    #expect(decided == actions)
  }

  @Test(
    arguments: [
      (deadLetter(count: 6, acquired: 6), copy(1)), (deadLetter(count: 10, acquired: 4), copy(1)),
      (deadLetter(count: 11, acquired: 5), .replaceOrPark(recordedStarts: 1, countedCrashes: 5)),
      (deadLetter(count: 5, acquired: nil), .replaceOrPark(recordedStarts: 1, countedCrashes: 5)),
    ] as [(DeliveryHistory, Action)])
  func `parks a dead letter only for the crashes in this queue`(history: DeliveryHistory, action: Action) {
    var policy = makePolicy()
    #expect(next(history, in: &policy) == action)
  }

  @Test func `with --retry-by broker, a dead letter is replaced to lose its count`() {
    var policy = makePolicy(retriesByBroker: true)
    let action = next(Self.deadLetter(count: 6, acquired: 6), in: &policy)
    #expect(action == .replaceForeignCount(recordedStarts: 0, usedAttempts: 6))
  }

  @Test func `a suspect that has just crashed another worker is blamed again`() {
    var policy = makePolicy()
    let actions = [1, 2, 2].map { next(Self.quorum(count: 1, starts: $0), in: &policy) }
    #expect(actions == [Self.copy(2), Self.copy(3), Self.copy(2)])
  }

  @Test func `a suspect that comes a second later is from another crash`() {
    var policy = makePolicy()
    let actions = [0, 0.9, 1].map { next(Self.classic(starts: 1), in: &policy, at: $0) }
    #expect(actions == [Self.copy(2), Self.copy(1), Self.copy(2)])
  }

  @Test(
    arguments: [(0.5, false, .start), (0.5, true, copy(1)), (1, false, copy(1))] as [(Double, Bool, Action)])
  func `replaces no task of a classic queue in the first second of a risky run`(
    seconds: Double, hasEnded: Bool, action: Action
  ) {
    var policy = makePolicy(jobs: 2)
    policy.didStart(taskNumber: 1, with: Self.classic(), at: start)
    if hasEnded { policy.didEnd(taskNumber: 1) }
    #expect(next(Self.classic(), in: &policy, at: seconds) == action)
  }

  // MARK: Rules 5 and 6

  /// A task with a recorded start was redelivered at second 0, and an isolated run began at `runStart`.
  @Test(arguments: [(2, 5, 15), (1, 5, 15), (2, 55, 65), (1, 55, 60)] as [(Int64, Double, Double)])
  func `isolates a task for ten seconds, or with one start until the suspicion lapses`(
    starts: Int64, runStart: Double, end: Double
  ) {
    var policy = makePolicy(jobs: 2)
    _ = next(Self.classic(starts: 1), in: &policy)
    policy.didStart(taskNumber: 1, with: Self.fresh(starts: 2), at: time(runStart))
    let task = Self.fresh(starts: starts)
    let duringRun = policy.decideHoldBack(of: task, copies: .complete, at: time(runStart))
    policy.didEnd(taskNumber: 1)
    let afterRun = policy.decideHoldBack(of: task, copies: .complete, at: time(runStart))
    #expect([duringRun, afterRun] == [.holdBack(until: time(end)), .start])
  }

  @Test(arguments: [fresh(starts: 5), crashed(count: 4)])
  func `isolates the last start of a task to its end`(history: DeliveryHistory) {
    var policy = makePolicy(jobs: 2)
    _ = next(Self.crashed(count: 4), in: &policy)
    policy.didStart(taskNumber: 1, with: history, at: start)
    let duringRun = policy.decideHoldBack(of: Self.fresh(starts: 1), copies: .complete, at: time(3600))
    let otherTask = policy.decideHoldBack(of: Self.fresh(), copies: .complete, at: time(3600))
    policy.didEnd(taskNumber: 1)
    let afterRun = policy.decideHoldBack(of: Self.fresh(starts: 1), copies: .complete, at: time(3600))
    #expect([duringRun, otherTask, afterRun] == [.holdBack(until: .never), .start, .start])
  }

  @Test(arguments: [true, false])
  func `isolates the suspects of a full queue only after a crash`(hasCrashed: Bool) {
    var policy = makePolicy(jobs: 2)
    let history = Self.quorum(count: 4)
    _ = policy.takeTurn(of: history, runningCount: 0, at: start) { hasCrashed }
    policy.didStart(taskNumber: 1, with: history, at: start)
    let action = policy.decideHoldBack(of: history, copies: .complete, at: start)
    #expect(action == (hasCrashed ? .holdBack(until: .never) : .start))
  }

  @Test func `tasks with one recorded start run side by side until one of them is redelivered`() {
    var policy = makePolicy(jobs: 2)
    policy.didStart(taskNumber: 1, with: Self.fresh(starts: 1), at: start)
    #expect(policy.decideHoldBack(of: Self.fresh(starts: 1), copies: .complete, at: start) == .start)
  }

  /// The wait is in seconds from the worker's first replacement; nil if the task starts.
  @Test(
    arguments: [
      (fresh(starts: 1), .underway, .infinity), (fresh(starts: 1), .blockedByAlarm, .infinity),
      (fresh(starts: 1), .complete, nil), (classic(), .underway, 2), (classic(), .blockedByAlarm, nil),
      (classic(), .complete, nil), (fresh(), .underway, nil),
    ] as [(DeliveryHistory, RedeliveryPolicy.Copies, Double?)])
  func `holds back the tasks that could crash the worker during a replacement`(
    history: DeliveryHistory, copies: RedeliveryPolicy.Copies, wait: Double?
  ) {
    var policy = makePolicy()
    _ = next(Self.classic(), in: &policy)
    let action: RedeliveryPolicy.HoldBackAction =
      wait.map { $0.isFinite ? .awaitFirstCopies(until: time($0)) : .holdBack(until: .never) } ?? .start
    #expect(policy.decideHoldBack(of: history, copies: copies, at: start) == action)
  }

  @Test func `waits for its first copies at most half of --max-time`() {
    var policy = makePolicy(maxTime: .seconds(1))
    _ = next(Self.classic(), in: &policy)
    let action = policy.decideHoldBack(of: Self.classic(), copies: .underway, at: start)
    #expect(action == .awaitFirstCopies(until: time(0.5)))
  }

  @Test func `a task does not become a suspect by waiting for the first copies`() {
    var policy = makePolicy()
    _ = next(Self.classic(), in: &policy)
    policy.record(policy.decideHoldBack(of: Self.classic(), copies: .underway, at: start), at: start)
    let actions = [1.5, 2.5].map { next(Self.classic(), in: &policy, at: $0) }
    #expect(actions == [.start, Self.copy(1)])
  }

  // MARK: Rules 7 and 8

  enum Holding: Sendable { case prefetched, kept, acked }

  @Test(
    arguments: [
      (fresh(), .prefetched, "4.0", .nack), (classic(), .prefetched, "4.0", .nack),
      (fresh(starts: 2), .prefetched, "4.3", .replace(recordedStarts: 2)),
      (classic(starts: 1), .kept, "3.10", .replace(recordedStarts: 1)),
      (quorum(count: 1, starts: 3), .prefetched, "4.3", .replace(recordedStarts: 3)),
      (quorum(count: 1), .prefetched, "4.2", .replace(recordedStarts: 0)),
      (quorum(count: 3), .kept, "4.2", .nack),
      (quorum(count: 3), .prefetched, "4.3", .nack),
      (quorum(count: 4), .prefetched, "4.3", .replace(recordedStarts: 0)),
      (quorum(count: 4), .kept, "4.2", .replace(recordedStarts: 0)),
      (quorum(count: 3), .prefetched, "unknown", .nack),
      (fresh(), .acked, "4.3", .replace(recordedStarts: 0)),
    ] as [(DeliveryHistory, Holding, String, RedeliveryPolicy.ReleaseAction)])
  func `releases a task by a nack, or by a copy with the same starts`(
    history: DeliveryHistory, holding: Holding, version: String, action: RedeliveryPolicy.ReleaseAction
  ) {
    let decided = RedeliveryPolicy.decideRelease(
      of: history, on: BrokerVersion(serverVersion: "RabbitMQ \(version)"), isKept: holding == .kept,
      isAcked: holding == .acked, retriesByBroker: false)
    #expect(decided == action)
  }

  @Test(
    arguments: [
      (quorum(count: 3), false, .stay), (quorum(count: 3), true, .stay),
      (quorum(count: 4), false, .actNow(copy(0))),
      (quorum(count: 4), true, .actNow(copy(1))), (quorum(count: 4, starts: 3), true, .actNow(copy(3))),
      (quorum(count: 4, starts: 5), false, .actNow(.park(countedCrashes: 5))),
    ] as [(DeliveryHistory, Bool, RedeliveryPolicy.StayAction)])
  func `replaces a task that stays in the worker near the delivery limit`(
    history: DeliveryHistory, isRunning: Bool, action: RedeliveryPolicy.StayAction
  ) {
    #expect(makePolicy().decideStay(of: history, isRunning: isRunning) == action)
  }

  @Test(
    arguments: [
      (fresh(), false, .requeueOriginal), (quorum(count: 3), false, .requeueOriginal),
      (fresh(), true, .copy(retriesIfRefused: false, retriesIfLate: false)),
      (classic(starts: 1), false, .copy(retriesIfRefused: true, retriesIfLate: false)),
      (quorum(count: 4), false, .copy(retriesIfRefused: true, retriesIfLate: true)),
    ] as [(DeliveryHistory, Bool, RedeliveryPolicy.RequeueAction)])
  func `requeues a failed task as it is only if nothing must be counted`(
    history: DeliveryHistory, countsAttempts: Bool, action: RedeliveryPolicy.RequeueAction
  ) {
    #expect(RedeliveryPolicy.decideRequeue(of: history, countsAttempts: countsAttempts) == action)
  }

  @Test func `with --retry-by broker, replaces only a task that was acked`() {
    var policy = makePolicy(retriesByBroker: true)
    let history = Self.quorum(count: 19, starts: 2)
    let releases = [false, true].map {
      RedeliveryPolicy.decideRelease(of: history, on: nil, isKept: false, isAcked: $0, retriesByBroker: true)
    }
    #expect(releases == [.nack, .replace(recordedStarts: 2)])
    #expect(policy.decideStay(of: history) == .stay)
    #expect(next(history, in: &policy) == .start)
    #expect(next(Self.quorum(count: 1, starts: 5), in: &policy) == .park(countedCrashes: 5))
  }
}

extension RedeliveryPolicy {
  /// Makes the calls of the scheduler for a task whose turn has come.
  mutating func takeTurn(
    of history: DeliveryHistory, runningCount: Int, at now: Instant, checkForCrash: () -> Bool
  ) -> StartAction {
    beginTurn(at: now)
    let mayHaveCrashed = needsCrashCheck(for: history, runningCount: runningCount, at: now) && checkForCrash()
    let action = decideStart(of: history, runningCount: runningCount, mayHaveCrashed: mayHaveCrashed)
    record(action, for: history, mayHaveCrashed: mayHaveCrashed, at: now)
    return action
  }
}
