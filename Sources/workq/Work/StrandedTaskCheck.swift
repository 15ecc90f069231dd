internal import AMQP
internal import WorkQueue

/// Decides whether a drain has missed tasks that `declare --recreate` has put aside in `QUEUE.converting`.
///
/// The check follows the worker's exit, and connects only if the registry lists such a queue.
enum StrandedTaskCheck {
  static func throwIfTasksAreAside(of queues: [String], registry: RegistryContents?, settings: Settings)
    throws(Failure)
  {
    // A temporary queue that the worker has drained itself hides no task.
    let changedQueues: [String] = queues.filter { queue in
      let temporaryName: String = RelatedQueueNames(of: queue).conversionQueue
      return registry?.entries[temporaryName] != nil && !queues.contains(temporaryName)
    }
    guard !changedQueues.isEmpty else { return }
    var findings: [String] = []
    do {
      try settings.withConnectionAfterRun { connection in
        findings = try changedQueues.compactMap {
          try inspect($0, registry: registry, on: &connection, console: settings.output.console)
        }
      }
    } catch {
      let reason: String = (error as? Failure)?.message ?? "\(error)"
      findings = ["cannot look for an unfinished --recreate: \(reason)"]
    }
    guard !findings.isEmpty else { return }
    throw Failure(.temporaryFailure, message: "tasks may be left: \(findings.joined(separator: "; "))")
  }

  /// Returns where tasks of a queue may be left, or nil if there is no such place.
  private static func inspect(
    _ queue: String, registry: RegistryContents?, on connection: inout Connection, console: Console
  ) throws(AMQPError) -> String? {
    let family: QueueFamily = QueueFamily(workQueue: queue, relatedNames: [])
    guard
      let conversion = try UnfinishedConversion.find(in: [family], registry: registry, on: &connection).first
    else {
      // A conversion that has ended since the drain's last count has returned its tasks.
      let hasTasks: Bool = try connection.status(ofQueue: queue)?.readyCount ?? 0 > 0
      return hasTasks ? "'\(queue)' has got tasks after the last count, perhaps from a --recreate" : nil
    }
    // A queue that may be a user's own gets only a warning, as from `wait`.
    guard conversion.isUnidentified else { return conversion.message }
    console.alwaysWarn(conversion.message)
    return nil
  }
}
