internal import AMQP
internal import SystemSupport

/// Decides what becomes of a task, and which steps bring that about.
///
/// The planner changes nothing and reads no clock: its callers pass the time, which is monotonic and so cannot be
/// compared with the timestamp in a header. Five types describe how a task ends, in this order:
///
/// 1. `RunResult` is what happened to the attempt, such as an exit status.
/// 2. `RetryPolicy.Action` is what the user has configured for that, such as `--on-exit 3=park`.
/// 3. `Decision` is the decision for this attempt: a retry becomes parking when the attempts are used up.
/// 4. `Plan` has the steps. Its last step names a `Delivery.Disposition`, which is the AMQP method for the original,
///    and a `TaskCounts.Counter`, under which the task is counted.
/// 5. `Completion.Status` is what `publish --wait` is told, if the task will not run again.
///
/// A task whose command must not run gets `Plan.endWithoutRun` from `planRun(of:after:)`. A task that is published
/// before its run keeps its plan, so a check that depends on the time belongs in `TaskScheduler.startTasks` instead. With
/// `--reply`, a caller that still waits gets a reply for every task that has ended for good, whatever the reason.
struct Planner {
  /// The planner's judgement of a finished attempt.
  struct Verdict: Equatable {
    /// The attempt's result, or a failure if the attempt has succeeded with an `AttemptResult.fault`.
    let runResult: RunResult
    /// What the retry policy alone decides, which says whether the command works.
    let policyDecision: Decision
    /// What becomes of the task, which also depends on its caller, on `workq cancel` and on whether its queue still
    /// exists.
    let decision: Decision
    let isProbe: Bool
  }

  let policy: RetryPolicy
  let outputRouting: OutputRouting

  // MARK: Before a run

  /// Returns the plan for a task that `RedeliveryPolicy` has decided to start, to replace or to park.
  func planRun(of task: HeldTask, after action: RedeliveryPolicy.StartAction) -> Plan {
    let run: Plan = planAttempt(policy.attempt(of: task.delivery))
    switch action {
    case .start:
      return checkingCaller(of: task, before: run)
    case .replace(let starts):
      return Self.replace(recording: starts, countingAs: .uncounted, otherwise: run)
    case .replaceForeignCount(let starts, let usedAttempts):
      let runAsItIs: Plan = planAttempt(task.delivery.attempt + usedAttempts)
      return Self.replace(recording: starts, countingAs: .uncounted, otherwise: runAsItIs)
    case .replaceOrPark(let starts, let countedCrashes):
      return .publish(
        .replacement(recordedStarts: starts), then: .settle(.ack, as: .uncounted),
        refused: .endWithoutRun(.workersDied(startCount: countedCrashes)), late: run)
    case .park(let countedCrashes):
      return .endWithoutRun(.workersDied(startCount: countedCrashes))
    }
  }

  /// Returns the plan for the redelivery of a task that is running, or may run elsewhere; a failed copy starts no second run.
  func planBesideRun(of task: HeldTask, after action: RedeliveryPolicy.StartAction) -> Plan {
    let plan: Plan = planRun(of: task, after: action)
    guard case .publish(let copy, let then, let refused, let late?) = plan else { return plan }
    return .publish(
      copy, then: then, refused: .rejoinRun(otherwise: refused), late: .rejoinRun(otherwise: late))
  }

  private func checkingCaller(of task: HeldTask, before run: Plan) -> Plan {
    let isRetriedCall =
      outputRouting.servesCallers && task.delivery.attempt > 1 && task.delivery.callTimeout != nil
    guard isRetriedCall else { return run }
    // The caller may have gone while the task waited for its retry.
    return .publish(.replyQueueCheck, then: run, refused: .endWithoutRun(.callerGone), late: run)
  }

  private func planAttempt(_ attempt: Int) -> Plan {
    guard policy.isExhausted(beforeAttempt: attempt) else { return .start }
    return .endWithoutRun(.attemptsExceeded(attemptCount: attempt - 1))
  }

  /// Returns the plan that puts a task back into its queue because it was not run, or was interrupted.
  func planRelease(of task: HeldTask, on brokerVersion: BrokerVersion?) -> Plan {
    let isAcked = task.ackState == .ackedAtStart
    // An orphaned task is not counted, because its queue may be gone.
    guard isAcked || task.ackState == .unacked else { return .settle(.nackRequeue, as: .uncounted) }
    let action = RedeliveryPolicy.decideRelease(
      of: task.history, on: brokerVersion, isKept: task.state == .kept, isAcked: isAcked,
      retriesByBroker: policy.retriesByBroker)
    // A task that has a plan was published before its run, and a failed replacement must not be tried again and again.
    guard case .replace(let starts) = action, task.plan == nil else {
      return .settle(.nackRequeue, as: .released)
    }
    return Self.replace(recording: starts, countingAs: .released, otherwise: .start)
  }

  // MARK: After a run

  /// Judges a finished attempt; `isProbe` if the task was the probe during a pause of `--pause-after`.
  ///
  /// `now` is read only for a call that would be retried.
  func verdict(on result: AttemptResult, isProbe: Bool, at now: @autoclosure () -> Instant) -> Verdict {
    let task = result.task
    func policyDecision(of runResult: RunResult) -> Decision {
      policy.decision(
        for: runResult, attempt: result.attemptCount(includingThisOne: !isProbe),
        requestedDelay: result.requestedRetryDelay, isProbe: isProbe)
    }
    var runResult = result.runResult
    if let fault = result.fault, policyDecision(of: runResult) == .ack {
      runResult = fault
    }
    let byPolicy = policyDecision(of: runResult)

    var decision = byPolicy
    // A retry is useless if the caller stops waiting before it is due.
    if let delay = byPolicy.retryDelay, outputRouting.servesCallers,
      task.remainingCallTime(after: delay, from: now()) == .zero
    {
      decision = .park
    }
    // With `--no-ack`, a task that is released after its run is lost.
    if case .stdinUnread = runResult, task.ackState == .ackedAtStart { decision = .park }
    // A cancelled task must not run again, even if it failed by itself before the signal reached it.
    if task.isCancelled, decision != .ack, decision != .release { decision = .park }
    // Deleting a queue deletes its tasks, and a copy would bring this task back.
    if task.ackState == .queueDeleted, decision != .ack { decision = .drop }
    return Verdict(runResult: runResult, policyDecision: byPolicy, decision: decision, isProbe: isProbe)
  }

  /// Returns the plan that carries out the decision about a finished attempt: first its outputs, then the task itself.
  func plan(after result: AttemptResult, on brokerVersion: BrokerVersion?) -> Plan {
    let task = result.task
    var plan: Plan =
      switch result.decision {
      case .ack: .settle(.ack, as: .done)
      case .drop: .settle(.reject, as: .dropped)
      case .park: Self.parking
      case .retry where policy.isRetriedByBroker(task.history): .settle(.rejectRequeue, as: .retried)
      case .retry(let delay): Self.republish(to: .retryQueue(delay: delay), countingAs: .retried)
      case .requeue: planRequeue(of: task)
      case .release where result.isLost: .settle(.nackRequeue, as: .released)
      case .release: planRelease(of: task, on: brokerVersion)
      }
    for destination in outputRouting.destinations(for: result).reversed() {
      // A task whose output is refused is not done, so it is parked.
      let isDone = result.decision == .ack
      let refused = isDone ? Self.parking : plan
      plan = .publish(destination, then: plan, refused: refused, late: nil)
    }
    return plan
  }

  /// Returns the plan that puts a failed task back into its queue without a delay.
  private func planRequeue(of task: HeldTask) -> Plan {
    // With `--retry-by broker`, only a failed probe is requeued, and a reject would make the queue count that as an
    // attempt.
    let requeueOriginal = Plan.settle(policy.retriesByBroker ? .nackRequeue : .rejectRequeue, as: .requeued)
    switch RedeliveryPolicy.decideRequeue(of: task.history, countsAttempts: policy.maxAttempts > 0) {
    case .requeueOriginal:
      return requeueOriginal
    case .copy(let retriesIfRefused, let retriesIfLate):
      let retry = Self.republish(
        to: .retryQueue(delay: policy.delay(afterAttempt: task.attempt)), countingAs: .retried)
      return .publish(
        .workQueue, then: .settle(.ack, as: .requeued), refused: retriesIfRefused ? retry : requeueOriginal,
        late: retriesIfLate ? retry : requeueOriginal)
    }
  }

  // MARK: Building blocks

  /// The plan that parks a task; if the failed queue is full, `CopyPublisher` postpones that by a copy in a retry queue.
  static var parking: Plan { republish(to: .failedQueue, countingAs: .parked) }

  /// Returns a plan that publishes a copy to the tail of the task's own queue, and then acks the original.
  private static func replace(recording starts: Int, countingAs counter: TaskCounts.Counter, otherwise: Plan)
    -> Plan
  {
    .publish(
      .replacement(recordedStarts: starts), then: .settle(.ack, as: counter), refused: otherwise,
      late: otherwise)
  }

  /// Returns a plan that acks the original only when its copy is confirmed, so that a crash leaves both and never
  /// neither.
  private static func republish(
    to destination: TaskPublish.Destination, countingAs counter: TaskCounts.Counter
  )
    -> Plan
  {
    .publish(destination, then: .settle(.ack, as: counter), refused: .leaveUnacked, late: nil)
  }
}
