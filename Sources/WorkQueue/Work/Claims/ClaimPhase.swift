internal import AMQP
internal import SystemSupport

/// How far a `Claim` has come, with the keeper that the claimant has chosen.
///
///                               answer after the end
///     running ──────► ended ───────────────────────► settling ──────► settled
///        │              │   ◄───────────────────────    │
///        │              │          keeper lost          │
///        └──────────────┴───────► withdrawn ◄───────────┘
enum ClaimPhase: Equatable {
  /// A worker that has answered the claim.
  struct Keeper: Equatable {
    /// The name of the kept delivery.
    ///
    /// Equal tasks may be kept several times, and naming one delivery lets the claim lapse for all others.
    let delivery: String
    let workerName: String
    /// When the keeper counts as lost; `never` while the keeper owes no answer.
    var answerDeadline: Instant = .never
  }

  enum Input {
    case attemptEnded
    case claimSent(answerDeadline: Instant)
    /// A keeper has a delivery of the task; `isAfterEnd` if the keeper knows that the attempt is over.
    case answered(Keeper, isAfterEnd: Bool)
    case keeperLost
    /// The task's plan has reached its last step, or the worker gives the task up, which is a nack.
    case taskSettled(Delivery.Disposition)
  }

  /// The attempt is running.
  case running(Keeper?)
  /// The attempt is over, and its plan waits for an answer, so that no second run publishes outputs and copies, too.
  case ended(Keeper?)
  /// The keeper has answered since the attempt ended, so the claimant follows the task's plan.
  case settling(Keeper)
  /// The plan is complete, and the keeper is to settle its delivery as a notice of this kind says.
  case settled(Keeper, ClaimMessage.Notice.Kind)
  /// The task has left the worker, and no keeper settles it.
  case withdrawn

  var keeper: Keeper? {
    switch self {
    case .running(let keeper), .ended(let keeper): keeper
    case .settling(let keeper), .settled(let keeper, _): keeper
    case .withdrawn: nil
    }
  }

  var isRunning: Bool { if case .running = self { true } else { false } }

  /// Whether the claimant seeks a keeper, and so accepts an answer about another delivery than the chosen one.
  var isSearching: Bool {
    switch self {
    case .running(nil), .ended: true
    case .running, .settling, .settled, .withdrawn: false
    }
  }

  /// Whether the task's plan may take effect.
  var maySettle: Bool {
    switch self {
    case .settling, .settled: true
    case .running, .ended, .withdrawn: false
    }
  }

  /// Returns the phase that follows an input; nil if the input is illegal in this phase.
  ///
  /// The claimant, which runs the task, repeats its claim, and a keeper, which has the redelivery, answers each time.
  func next(after input: Input) -> ClaimPhase? {
    switch (self, input) {
    // The last two phases are final, and an attempt ends only once.
    case (.settled, _), (.withdrawn, _), (.ended, .attemptEnded), (.settling, .attemptEnded):
      nil
    case (.running(let keeper), .attemptEnded):
      .ended(keeper)

    // A claim changes no phase, but starts the time within which a chosen keeper must answer.
    case (.running(let keeper), .claimSent(let deadline)):
      .running(keeper?.owingAnswer(by: deadline))
    case (.ended(let keeper), .claimSent(let deadline)):
      .ended(keeper?.owingAnswer(by: deadline))
    case (.settling(let keeper), .claimSent(let deadline)):
      .settling(keeper.owingAnswer(by: deadline))

    // A claimant stays with the keeper that it has chosen.
    case (_, .answered(let newKeeper, _)) where !isSearching && newKeeper.delivery != keeper?.delivery:
      nil
    case (.running, .answered(let keeper, _)):
      .running(keeper)
    // Only an answer from after the end shows that the keeper still has the delivery, and has not started the task.
    case (.ended, .answered(let keeper, let isAfterEnd)):
      isAfterEnd ? .settling(keeper) : .ended(keeper)
    case (.settling, .answered(let keeper, _)):
      .settling(keeper)

    // The broker redelivers the task of a lost keeper, so the plan waits until the next keeper has answered.
    case (.running, .keeperLost):
      .running(nil)
    case (.ended, .keeperLost), (.settling, .keeperLost):
      .ended(nil)

    // The keeper takes the last step of the plan, because only its delivery tag is valid.
    case (.settling(let keeper), .taskSettled(.ack)):
      .settled(keeper, .ack)
    case (.settling(let keeper), .taskSettled(.reject)):
      .settled(keeper, .reject)
    case (.settling(let keeper), .taskSettled(.rejectRequeue)):
      .settled(keeper, .requeue)
    // After a nack, or without an answer since the end, a keeper is free to run the task itself.
    case (_, .taskSettled):
      .withdrawn
    }
  }
}

extension ClaimPhase.Keeper {
  /// Returns the keeper after a further claim, which does not postpone the answer to an earlier claim.
  fileprivate func owingAnswer(by deadline: Instant) -> Self {
    var keeper: Self = self
    keeper.answerDeadline = min(answerDeadline, deadline)
    return keeper
  }
}
