internal import WorkQueue

/// Words the events by which a worker learns that work was lost. `--quiet` does not silence these messages.
final class LossReport {
  /// The message for an event that is reported as a loss; nil for all other events.
  func message(for event: WorkerEvent) -> String? {
    switch event {
    case .vanished(let queue, let tasks):
      return "queue '\(queue)' has vanished, and had \(NumberFormat.tasks(tasks)) when last counted: somebody "
        + "deleted it, or the broker did while it was unused (declare it without --expires and --auto-delete)"
    default:
      return nil
    }
  }
}
