internal import AMQP
internal import WorkQueue

/// `workq purge --delete`: deletes the queues of a family, and removes its name from the registry.
struct FamilyDeleter {
  let settings: Settings
  private var console: Console { settings.output.console }
  private var report: PurgeReport { PurgeReport(settings: settings) }

  func delete(_ family: FamilySnapshot, on connection: inout Connection) throws {
    guard !settings.purge.isDryRun else { return report.printDryRun(family.all) }
    // The work queue comes first: a failed condition then leaves all queues, and due tasks no longer reach a worker.
    if !family.work.isMissing {
      let removedCount = try DeleteConditions(settings: settings).deleteIfMet(
        family.workQueue, on: connection)
      report.printResult(family.work, removedCount: removedCount)
    }
    // No reader is waited for, because `queue.delete` also removes unacked tasks.
    let failure = try settings.forEachContinuingOnFailure(family.related, on: &connection) {
      report.printResult($0, removedCount: try $1.performRemoval(.delete($0.member.name)))
    }
    if let failure { throw failure }
  }

  /// Removes the name of a queue of which nothing else is left.
  func removeStaleName(_ name: String, on connection: Connection) throws(Failure) {
    assert(settings.purge.deletesQueue, "without --delete, a family without any queue is an error")
    guard !settings.purge.isDryRun else {
      return console.print(
        json: [.queue: name, .removed: 0, .wouldRemove: 0, .deleted: false],
        orText: "\(name): would be removed from the list of queues")
    }
    let isRemoved = unregister(name, on: connection)
    guard isRemoved else {
      let message = "cannot remove '\(name)' from the list of queues (--verbose says why)"
      throw Failure(.temporaryFailure, message: "\(connection.address.location): \(message)")
    }
    console.print(
      json: [.queue: name, .removed: 0, .deleted: false], orText: "\(name): removed from the list of queues")
  }

  /// Removes a deleted queue from the registry, and returns whether the broker has confirmed that.
  func unregister(_ name: String, on connection: Connection) -> Bool {
    let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
    registryWriter.unregister(name)
    let isRemoved = registryWriter.finish()
    // A publisher may have created the queue again, and have written its record before the removal.
    if isRemoved, (try? connection.status(ofQueue: name)) != nil {
      registryWriter.registerCreatedQueue(name)
      registryWriter.finish()
    }
    return isRemoved
  }
}
