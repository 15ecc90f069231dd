internal import AMQP
internal import WorkQueue

/// Which queues a command is about, when it is not about one that was named.
extension Settings {
  var namesQueue: Bool {
    !operands.isEmpty || connection.queue != nil || Environment["WORKQ_QUEUE"] != nil
  }

  /// Whether all queues are meant: by `--all-queues`, or because a person at a terminal names none.
  ///
  /// A script gets the same answer at a terminal and elsewhere: its questions are about one queue.
  var meansAllQueues: Bool {
    allQueues || !namesQueue && (control.workerFilter != nil || !isForScripts && Console.outputIsTerminal)
  }

  private var isForScripts: Bool {
    output.isJSON || status.isCheck || queueFamily != QueueFamilySettings()
  }

  /// Says to a person whose output goes elsewhere that there are more queues.
  func noteOtherQueues(_ console: Console) {
    guard !namesQueue, !meansAllQueues, !isForScripts, Console.errorIsTerminal else { return }
    console.note("showing only '\(ConnectionSettings.defaultQueue)' (to see all queues, use --all-queues)")
  }

  /// The work queues that are meant, with their waiting and failed queues: those that the list has, and those with usual
  /// names.
  func families(_ link: Connection, _ console: Console) throws -> [QueueFamily] {
    noteOtherQueues(console)
    return families(try workQueues(), try readList(link, console))
  }

  /// Those that are named, or the first one of all.
  func workQueues() throws -> [String] {
    try meansAllQueues ? [ConnectionSettings.defaultQueue] : queueNames()
  }

  /// The same for a list that was read before.
  func families(_ names: [String], _ list: [String: Set<String>]) -> [QueueFamily] {
    let families = names.map { queueFamily.family(of: $0, listed: list[$0] ?? []) }
    guard meansAllQueues else { return families }
    return families
      + list.filter { $0.key != names[0] }.sorted { $0.key < $1.key }
      .map { QueueFamily(queue: $0.key, others: $0.value) }
  }

  /// The list of queues; without it, usual names are enough for most purposes.
  func readList(_ link: Connection, _ console: Console) throws(AMQPError) -> [String: Set<String>] {
    do throws(AMQPError) { return try QueueList.read(at: link.address, link.options) } catch {
      guard !allQueues, error.kind != .interrupted else { throw error }
      let text = "cannot read the list of queues: \(error.detail); only queues with the usual names are found"
      // Who may not read it names the queues.
      let isExpected = error.kind == .accessRefused && !meansAllQueues && !purge.delete
      if isExpected { console.debug(text) } else { console.info(text) }
      return [:]
    }
  }

  /// Whether nobody has named a queue, and the user may not see it.
  func hides(_ reading: QueueReading) -> Bool { meansAllQueues && reading.error?.kind == .accessRefused }

  /// Does something with each queue; one that fails stops no others.
  ///
  /// - Returns: why the first one has failed; the others are reported.
  /// - Throws: an error that concerns all.
  func forEach<Item>(
    _ items: some Sequence<Item>, _ link: inout Connection, _ console: Console,
    _ body: (Item, inout Connection) throws -> Void
  ) throws -> Failure? {
    var (first, hasFailed) = (Failure?.none, false)
    for item in items {
      // The broker may have closed the connection because of the queue before.
      if hasFailed { link = try Connection.open(to: link.address, options: link.options) }
      hasFailed = false
      do { try body(item, &link) } catch {
        let cause = error as? AMQPError
        if let cause, [.interrupted, .lost, .timedOut].contains(cause.kind) { throw cause }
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
      "all-queues", common: true, "Show all queues that have had failures",
      "Without a queue, this is the default at a terminal. See workq-queues(7)."
    ) { $0.allQueues = true }
  }

  /// Refuses a queue beside `--all-queues`.
  func checkAllQueues() throws(UsageError) {
    try refuse(
      allQueues && (!operands.isEmpty || connection.queue != nil), "--all-queues cannot be used with a queue")
  }
}
