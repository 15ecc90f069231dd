internal import WorkQueue

/// Reads the registry, so that a shell can complete the names of queues.
enum ListedQueues {
  /// How long a Tab may take, of which connecting gets as much as it does for `RunningTasks`.
  private static let timeout: Duration = .seconds(2)

  /// Returns the listed work queues with their related queues, or nothing after any error.
  static func read(_ settings: Settings) -> QueueRegistry.Entries {
    guard (try? ConnectionSettings.usesRegistry()) == true else { return [:] }
    var entries: QueueRegistry.Entries = [:]
    // Errors are ignored, because a shell does not show them while it completes a word.
    try? settings.forShellCompletion.withConnection(for: "completion", by: .after(timeout)) { connection, _ in
      let registry = try QueueRegistry.read(at: connection.address, options: connection.options)
      entries = settings.queueFamily.registeredNames(in: registry, includingListedDelays: true)
      // The default queue is only listed after a failure.
      let defaultQueue = ConnectionSettings.defaultQueue
      if entries[defaultQueue] == nil, try connection.status(ofQueue: defaultQueue) != nil {
        entries[defaultQueue] = []
      }
    }
    return entries
  }
}
