internal import AMQP
internal import WorkQueue

/// Creates the queue of `--then` although no task has succeeded, because a drain of a missing queue fails.
///
/// A worker that runs until it is stopped does this before its run. A bounded run does it at its end, so that a drain of a
/// misspelt queue creates nothing, and `--max-time` holds for a silent broker.
struct NextQueueCreator {
  /// How long the creation may take, for each broker.
  private static let timeoutPerBroker: Duration = .seconds(5)

  let options: Worker.Options
  let brokers: BrokerList
  let connectionOptions: Connection.Options
  let report: (WorkerEvent) -> Void

  var isDueBeforeRun: Bool { options.outputRouting.nextQueue != nil && !options.limits.isBounded }

  /// Returns whether a bounded run has published no output, and has ended in a way after which a script may continue.
  func isDue(after exitReason: Worker.ExitReason) -> Bool {
    guard options.limits.isBounded, case .stopped(let findings) = exitReason, findings.counts[.done] == 0
    else { return false }
    if case .signal = findings.reason { return !options.limits.hasGoal }
    return findings.reason == .limitReached
  }

  /// Creates the queue if the worker has one, and it is missing.
  ///
  /// - Returns: The message if that has failed, which costs no task, because the first output creates the queue, too.
  func create() -> String? {
    guard let name = options.outputRouting.nextQueue else { return nil }
    var outboxOptions = OutboxOptions(brokers: brokers, connectionOptions: connectionOptions)
    outboxOptions.connectionOptions.connectTimeout = min(
      connectionOptions.connectTimeout, Self.timeoutPerBroker)
    outboxOptions.connectionOptions.deadline = .after(Self.timeoutPerBroker * brokers.addresses.count)
    outboxOptions.newQueueType = options.newQueueType
    outboxOptions.retryTimeout = .zero
    var publisher = Publisher(outboxOptions) {
      if case .queueSetup(let event) = $0 { report(.queueSetup(event)) }
    }
    defer { publisher.close() }
    do throws(AMQPError) {
      try publisher.createQueueIfMissing(name)
      return nil
    } catch {
      return "cannot make sure that '\(name)' exists: \(error.detail)"
    }
  }
}
