/// Refuses a worker, and its dry run, if it would use tasks up without doing them.
enum WorkerRefusal {
  /// The queues of RabbitMQ's tutorials, on which simulated work needs no option.
  private static let tutorialQueues: Set<String> = [ConnectionSettings.defaultQueue, "hello"]

  /// Throws if the command line alone shows the mistake; `advice` is about the command in `settings`.
  static func throwIfTasksWouldBeLost(advice: CommandAdvice, settings: Settings) throws {
    if let reason = advice.reasonForLoss { throw failure(reason, settings: settings) }
    let work: WorkSettings = settings.work
    let queues: [String] = try [settings.connection.queueName()] + work.additionalQueues
    let isCommandMissing: Bool =
      settings.operands.isEmpty && !work.runsTasksInShell && !work.isSimulationRequested
    guard isCommandMissing, !tutorialQueues.isSuperset(of: queues) else { return }
    throw Failure(
      .usage,
      message: "no command given: tasks from \(Quoted.names(queues)) would be removed without being done "
        + "(put a command after '--'; to simulate work, add --fake)")
  }

  /// Returns the failure of a worker whose next task has the field for a placeholder that is not replaced.
  static func failure(forUnreplaced placeholder: String, settings: Settings) -> Failure {
    failure(FieldAdvice(settings).reasonForLoss(of: placeholder), settings: settings)
  }

  /// Returns the failure for a mistake, unless the command cannot be run at all, which may be the real mistake.
  private static func failure(_ reason: String, settings: Settings) -> Failure {
    let shellOperands: String? = QuotedLineAdvice.shellOperands(for: settings.operands, work: settings.work)
    let programFailure: Failure? = settings.operands.first.flatMap {
      Work.failure(ofProgram: $0, shellOperands: shellOperands)
    }
    return programFailure ?? Failure(.usage, message: reason)
  }
}
