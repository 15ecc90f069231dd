internal import AMQP

/// The next step for a held task, together with all steps that may follow it.
///
/// A plan is a tree that is read from its root, and says what happens if a publish fails. `Planner` makes plans, and
/// `Settler` follows them.
enum Plan: Equatable {
  /// Run the task.
  case start
  /// Begin an attempt that ends at once with this result, without running the command.
  case endWithoutRun(RunResult)
  /// Give a redelivery back to the run that it belongs to, in this worker or in another, if that run is still known.
  indirect case rejoinRun(otherwise: Plan)
  /// Ack, nack or reject the delivery, count the task, and forget it.
  case settle(Delivery.Disposition, as: TaskCounts.Counter)
  /// Keep the task unacked until the worker stops or the broker would take it away, and then requeue it.
  case leaveUnacked
  /// Publish a message, and continue with `then` when the broker has confirmed it.
  ///
  /// `refused` follows if the broker will never accept the message, and `late` if the publish has timed out or failed
  /// for now. If `late` is nil, the publish is retried until the worker stops; only a reply whose caller has gone
  /// continues with `then`.
  indirect case publish(TaskPublish.Destination, then: Plan, refused: Plan, late: Plan?)

  /// Whether the next step is a publish.
  var publishes: Bool { if case .publish = self { true } else { false } }
}
