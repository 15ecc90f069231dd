extension QueueFamily {
  /// Returns the families in the registry other than that of `excludedQueue`, in the order of their names.
  ///
  /// With `guessesFailedQueues`, a family without a listed failed queue gets `QUEUE.failed`, in which workers that may
  /// not write to the registry park their tasks.
  package static func all(
    in registry: QueueRegistry.Entries, except excludedQueue: String, guessesFailedQueues: Bool
  ) -> [QueueFamily] {
    // A failed queue is also listed as a work queue if it was declared by its name, or if a worker consumes it.
    let allRelatedNames = Set(registry.values.joined())
    let entries = registry.filter {
      $0.key != excludedQueue && !($0.value.isEmpty && allRelatedNames.contains($0.key))
    }
    return entries.sorted { $0.key < $1.key }.map { workQueue, relatedNames in
      var family = QueueFamily(workQueue: workQueue, relatedNames: relatedNames)
      if guessesFailedQueues, !family.members.contains(where: { $0.role == .failed }) {
        family.addGuessedFailedQueue()
      }
      return family
    }
  }
}
