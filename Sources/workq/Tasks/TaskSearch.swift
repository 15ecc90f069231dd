internal import AMQP
internal import WorkQueue

/// Finds the tasks that `--id`, `--grep` and `--match` choose in the queues of some families.
struct TaskSearch {
  let idSelection: IDSelection
  let browser: ReportingBrowser
  /// The queues to search, in the order in which tasks pass through them, so that a task that becomes due is not missed.
  private(set) var queues: [SearchedQueue] = []
  private let settings: Settings

  init(_ settings: Settings, browser: ReportingBrowser) {
    self.settings = settings
    self.browser = browser
    idSelection = IDSelection(settings.filter.messageIDs)
  }

  /// Sets `queues` to the existing work queues, and to those of their related queues that may hold tasks.
  mutating func chooseQueues(among families: [FamilySnapshot]) {
    queues = []
    for family in families {
      let related = family.related.filter(\.mayHoldTasks)
      let ordered =
        related.filter { $0.member.role != .failed } + [family.work]
        + related.filter { $0.member.role == .failed }
      for snapshot in ordered where !snapshot.isMissing {
        let queue = SearchedQueue(snapshot, of: family.workQueue, settings: settings)
        // A shared failed queue is searched once for each work queue, unless the user has named it, too.
        let isCovered = queues.contains {
          $0.name == queue.name && ($0.role == .work || $0.filter == queue.filter)
        }
        if !isCovered { queues.append(queue) }
      }
    }
  }

  /// Scans the sources if any ID may be an abbreviation, and leaves their tasks where they are.
  ///
  /// - Returns: The outcome without matches, with which the search begins.
  /// - Throws: A usage failure if an abbreviation is not unique.
  func resolveAbbreviations(in sources: [QueueBrowser.Options], on connection: inout Connection) throws
    -> SearchOutcome
  {
    var outcome = SearchOutcome()
    for source in sources where idSelection.hasAbbreviations {
      outcome += try browser.browse(source, on: &connection, visit: idSelection.collectID).outcome(
        matchCount: 0)
    }
    try idSelection.resolveAmongCollectedIDs()
    return outcome
  }

  /// Visits the chosen tasks of a queue with their positions, counted from 1, and leaves all tasks where they are.
  ///
  /// An abbreviated ID that is not resolved yet chooses each task whose ID begins with it.
  func look(_ options: QueueBrowser.Options, on connection: inout Connection, visit: (Delivery, Int) -> Void)
    throws(AMQPError) -> QueueBrowser.Summary
  {
    var filter = options.filter
    filter.messageIDs = []
    var position = 0
    return try browser.browse(options, on: &connection) { task in
      position += 1
      idSelection.collectID(of: task)
      if idSelection.includes(task.message.properties.messageID), filter.includes(task.message) {
        visit(task, position)
      }
    }
  }

  /// Throws if an interrupted reading may still hold tasks, unless each task of `--id` was found.
  func checkForMissedTasks() throws(Failure) {
    if idSelection.hasFoundAllIDs { browser.didFindEnough() }
    try browser.checkForMissedTasks()
  }
}
