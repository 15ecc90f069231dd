internal import AMQP
internal import WorkQueue

/// Which queues a command is about, when it is not about one that was named.
extension Settings {
  var hasExplicitQueue: Bool {
    !operands.isEmpty || connection.queue != nil || Environment["WORKQ_QUEUE"] != nil
  }

  /// Whether all queues are meant: by `--all-queues`, or because a person at a terminal names none.
  ///
  /// A script gets the same answer at a terminal and elsewhere: its questions are about one queue.
  var targetsAllQueues: Bool {
    selectsAllQueues
      || !hasExplicitQueue
        && (control.workerFilter != nil || !hasScriptingOptions && Console.stdoutIsTerminal)
  }

  private var hasScriptingOptions: Bool {
    output.isJSON || status.hasThresholds || queueFamily != QueueFamilySettings()
  }

  /// Says to a person whose output goes elsewhere that there are more queues.
  func printAllQueuesHint(to console: Console) {
    guard !hasExplicitQueue, !targetsAllQueues, !hasScriptingOptions, Console.stderrIsTerminal else { return }
    console.terminalNote(
      "showing only '\(ConnectionSettings.defaultQueue)' (to see all queues, use --all-queues)")
  }

  /// The work queues that are meant, with their waiting and failed queues: those that the list has, and those with usual
  /// names.
  func discoverFamilies(on link: Connection, console: Console) throws -> [QueueFamily] {
    printAllQueuesHint(to: console)
    return families(of: try workQueueNames(), registry: try readRegistry(on: link, console: console))
  }

  /// Those that are named, or the first one of all.
  func workQueueNames() throws -> [String] {
    try targetsAllQueues ? [ConnectionSettings.defaultQueue] : resolveQueueNames()
  }

  /// The same for a list that was read before.
  func families(of names: [String], registry list: [String: Set<String>]) -> [QueueFamily] {
    let families = names.map { queueFamily.family(of: $0, registeredNames: list[$0] ?? []) }
    guard targetsAllQueues else { return families }
    return families
      + list.filter { $0.key != names[0] }.sorted { $0.key < $1.key }
      .map { QueueFamily(workQueue: $0.key, relatedNames: $0.value) }
  }

  /// The list of queues; without it, usual names are enough for most purposes.
  func readRegistry(on link: Connection, console: Console) throws(AMQPError) -> [String: Set<String>] {
    do throws(AMQPError) { return try QueueRegistry.read(at: link.address, options: link.options) } catch {
      guard !selectsAllQueues, error.kind != .interrupted else { throw error }
      let text = "cannot read the list of queues: \(error.detail); only queues with the usual names are found"
      // Who may not read it names the queues.
      let isExpected = error.kind == .accessRefused && !targetsAllQueues && !purge.deletesQueue
      if isExpected { console.debug(text) } else { console.info(text) }
      return [:]
    }
  }

  /// Whether nobody has named a queue, and the user may not see it.
  func shouldHide(_ reading: QueueReading) -> Bool {
    targetsAllQueues && reading.error?.kind == .accessRefused
  }

  /// Does something with each queue; one that fails stops no others.
  ///
  /// - Returns: why the first one has failed; the others are reported.
  /// - Throws: an error that concerns all.
  func forEachContinuingOnFailure<Item>(
    _ items: some Sequence<Item>, on link: inout Connection, console: Console,
    body: (Item, inout Connection) throws -> Void
  ) throws -> Failure? {
    var (first, hasFailed) = (Failure?.none, false)
    for item in items {
      // The broker may have closed the connection because of the queue before.
      if hasFailed { link = try Connection.open(to: link.address, options: link.options) }
      hasFailed = false
      do { try body(item, &link) } catch {
        let cause = error as? AMQPError
        if let cause, [.interrupted, .connectionLost, .timedOut].contains(cause.kind) { throw cause }
        guard let failure = cause.map({ Failure($0, at: link.address.location) }) ?? error as? Failure else {
          throw error
        }
        if first != nil { console.warning(failure.message) }
        (first, hasFailed) = (first ?? failure, true)
      }
    }
    return first
  }

  static var allQueuesOption: Option {
    .flag(
      "all-queues", common: true, summary: "Show all queues that have had failures",
      details: "Without a queue, this is the default at a terminal. See workq-queues(7)."
    ) { $0.selectsAllQueues = true }
  }

  /// Refuses a queue beside `--all-queues`.
  func validateAllQueuesOption() throws(UsageError) {
    try throwUsageError(
      if: selectsAllQueues && (!operands.isEmpty || connection.queue != nil),
      reason: "--all-queues cannot be used with a queue")
  }
}
