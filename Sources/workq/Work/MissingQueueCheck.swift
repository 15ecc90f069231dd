internal import AMQP
internal import WorkQueue

/// Decides whether a drain has a misspelt queue, after it has found none of its queues.
///
/// A drain that created its queue would find no task there, and its exit code would pass for finished work.
enum MissingQueueCheck {
  /// Throws unless the registry lists a queue whose tasks belong in one of the missing queues.
  static func throwUnlessTasksMayReturn(to queues: [String], settings: Settings) throws {
    try settings.withConnectionAfterRun { connection in
      var registry: RegistryContents?
      // A virtual host may permit only one connection, and the registry needs one of its own.
      connection.close()
      do throws(AMQPError) {
        registry = try QueueRegistry.read(at: connection.address, options: connection.options)
      } catch {
        settings.output.console.debug("cannot read the list of queues: \(error.detail)")
      }
      let now: Int = WallClock.secondsSince1970
      if queues.contains(where: { registry?.mayHoldTasks(for: $0, at: now) == true }) { return }
      if let note = EmptyDrainAdvice.stdinNote(for: queues[0], settings: settings) {
        settings.output.console.terminalNote(note)
      }
      let declare: String = settings.connection.suggestedCommand("declare", Quoted.queueArgument(queues[0]))
      throw Failure(
        .configuration,
        message: "\(connection.address.location): no such queue: \(Quoted.names(queues)) "
          + "(check the name; if the drain may come before the first task, create the queue: \(declare))")
    }
  }
}
