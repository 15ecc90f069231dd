import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RedeliveryPolicyTests {
  typealias Action = RedeliveryPolicy.Action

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
    policy.decideStart(of: history, runningCount: running, at: time(seconds)) { true }
  }

  // MARK: Rules 1 to 3

  @Test(
    arguments: [
      (fresh(), .start), (fresh(starts: 0), .start), (fresh(starts: 1), .start), (fresh(starts: 7), .start),
      (DeliveryHistory(headers: ["x-delivery-count": .int64(19)]), .start),
      (quorum(count: 9), .start), (quorum(count: 10), copy(1)), (quorum(count: 19), copy(1)),
      (quorum(count: 1, starts: 1), copy(2)), (quorum(count: 1, starts: 4), copy(5)),
      (quorum(count: 1, starts: 5), .park(recordedStarts: 5)),
      (classic(), copy(1)), (classic(starts: 1), copy(2)), (classic(starts: 6), .park(recordedStarts: 6)),
    ] as [(DeliveryHistory, Action)])
  func `starts, replaces or parks the next task`(history: DeliveryHistory, action: Action) {
    var policy = makePolicy()
    #expect(next(history, in: &policy) == action)
  }

  @Test(arguments: [(classic(), true), (fresh(), false), (quorum(count: 1), false)])
  func `looks for a crash only if the queue counts nothing, and starts the task if there was none`(
    history: DeliveryHistory, looks: Bool
  ) {
    var policy = makePolicy()
    var hasLooked = false
    let action = policy.decideStart(of: history, runningCount: 0, at: start) {
      hasLooked = true
      return false
    }
    #expect(action == .start)
    #expect(hasLooked == looks)
  }

  @Test(
    arguments: [
      (classic(), 3, 1, 0, [copy(1), copy(1), copy(1), .start]),
      (classic(), 3, 1, 2, [copy(1), .start, .start, .start]),
      (quorum(count: 10), 3, 1, 1, [copy(1), copy(1), copy(0), copy(0)]),
      (quorum(count: 10), 1, 3, 2, [copy(1), copy(1), copy(1), copy(0)]),
      (classic(starts: 1), 3, 1, 0, [copy(2), copy(1), copy(1), copy(1)]),
    ] as [(DeliveryHistory, Int, Int, Int, [Action])])
  func `records a start only for the suspects that can have been running`(
    history: DeliveryHistory, jobs: Int, tasksPerJob: Int, running: Int, actions: [Action]
  ) {
    var policy = makePolicy(jobs: jobs, tasksPerJob: tasksPerJob)
    let decided = actions.map { _ in next(history, in: &policy, running: running) }
    #expect(decided == actions)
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

  // MARK: Rules 4 and 5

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
    let action = wait.map { Action.holdBack(until: $0.isFinite ? time($0) : .never) } ?? .start
    #expect(policy.decideHoldBack(of: history, copies: copies, at: start) == action)
  }

  @Test func `waits for its first copies at most half of --max-time`() {
    var policy = makePolicy(maxTime: .seconds(1))
    _ = next(Self.classic(), in: &policy)
    let action = policy.decideHoldBack(of: Self.classic(), copies: .underway, at: start)
    #expect(action == .holdBack(until: time(0.5)))
  }

  @Test func `a task does not become a suspect by waiting for the first copies`() {
    var policy = makePolicy()
    _ = next(Self.classic(), in: &policy)
    _ = policy.decideHoldBack(of: Self.classic(), copies: .underway, at: start)
    let actions = [1.5, 2.5].map { next(Self.classic(), in: &policy, at: $0) }
    #expect(actions == [.start, Self.copy(1)])
  }

  // MARK: Rules 6 and 7

  enum Holding: Sendable { case prefetched, kept, acked }

  @Test(
    arguments: [
      (fresh(), .prefetched, "4.0", .nack), (classic(), .prefetched, "4.0", .nack),
      (fresh(starts: 2), .prefetched, "4.3", copy(1)), (classic(starts: 1), .kept, "3.10", copy(0)),
      (quorum(count: 1), .prefetched, "4.2", copy(0)), (quorum(count: 1), .kept, "4.2", .nack),
      (quorum(count: 9), .prefetched, "4.3", .nack), (quorum(count: 10), .prefetched, "4.3", copy(0)),
      (quorum(count: 10), .kept, "4.2", copy(0)), (quorum(count: 9), .prefetched, "unknown", .nack),
      (fresh(), .acked, "4.3", copy(0)),
    ] as [(DeliveryHistory, Holding, String, Action)])
  func `releases a task by a nack, or by a copy with one start less`(
    history: DeliveryHistory, holding: Holding, version: String, action: Action
  ) {
    let decided = RedeliveryPolicy.decideRelease(
      of: history, on: BrokerVersion(serverVersion: "RabbitMQ \(version)"), isKept: holding == .kept,
      isAcked: holding == .acked, retriesByBroker: false)
    #expect(decided == action)
  }

  @Test(
    arguments: [
      (fresh(), .release), (fresh(starts: 1), .release), (fresh(starts: 2), copy(2)),
      (classic(starts: 5), .park(recordedStarts: 5)),
    ] as [(DeliveryHistory, Action)])
  func `an isolated task keeps its starts if the worker has no room`(history: DeliveryHistory, action: Action)
  {
    #expect(makePolicy().decideWithoutRoom(for: history, at: start) == action)
  }

  // MARK: Rule 8

  @Test(
    arguments: [
      (quorum(count: 14), false, .stay), (quorum(count: 14), true, .stay),
      (quorum(count: 15), false, copy(0)),
      (quorum(count: 15), true, copy(1)), (quorum(count: 15, starts: 3), true, copy(3)),
      (quorum(count: 15, starts: 5), false, .park(recordedStarts: 5)),
    ] as [(DeliveryHistory, Bool, Action)])
  func `replaces a task that stays in the worker near the delivery limit`(
    history: DeliveryHistory, isRunning: Bool, action: Action
  ) {
    #expect(makePolicy().decideStay(of: history, isRunning: isRunning) == action)
  }

  @Test func `with --retry-by broker, replaces only a task that was acked`() {
    var policy = makePolicy(retriesByBroker: true)
    let history = Self.quorum(count: 19, starts: 2)
    let releases = [false, true].map {
      RedeliveryPolicy.decideRelease(of: history, on: nil, isKept: false, isAcked: $0, retriesByBroker: true)
    }
    #expect(releases == [.nack, Self.copy(1)])
    #expect(policy.decideStay(of: history) == .stay)
    #expect(policy.decideWithoutRoom(for: history, at: start) == .release)
    #expect(next(history, in: &policy) == .start)
    #expect(next(Self.quorum(count: 1, starts: 5), in: &policy) == .park(recordedStarts: 5))
  }
}
