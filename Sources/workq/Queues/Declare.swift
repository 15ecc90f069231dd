internal import AMQP
internal import WorkQueue

/// `workq declare`: makes sure that queues exist.
struct Declare {
  let settings: Settings
  private let newQueueGuard: NewQueueGuard = NewQueueGuard()
  private var declareSettings: DeclareSettings { settings.declare }
  private var queueSettings: QueueSettings { declareSettings.queue }
  private var console: Console { settings.output.console }

  func run() throws {
    let names = try settings.connection.queueNames(settings.operands)
    // A mistake in WORKQ_QUEUE_TYPE is reported before any queue is created.
    _ = try preferredType()
    // If the closure below is repeated on another broker, it continues with the queues that it has not finished.
    var remainingNames = names
    var missingNames: [String] = []
    // The next broker lists these queues even if they exist, because an unanswered declare may have created them.
    var newNames: Set<String> = []
    // One flush covers all queues, including queues that were created before a failure.
    defer { newQueueGuard.waitUntilFlushed() }
    try settings.withConnection(for: "declare") { connection, console in
      if remainingNames.count == names.count { warnAboutProperties(of: names, on: connection) }
      let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
      defer { registryWriter.finish() }
      let failure = try settings.forEachContinuingOnFailure(remainingNames, on: &connection) {
        name, connection in
        try QueueStartRetry.run(on: &connection) { connection in
          let existingStatus = try Connection.verifiedStatus(ofQueue: name, on: &connection)
          let isNew = existingStatus == nil && !declareSettings.onlyChecks
          if isNew {
            newNames.insert(name)
          } else if newNames.contains(name), queueSettings.isWorthListing {
            registryWriter.registerCreatedQueue(name)
          }
          var declaration: Queue?
          if !declareSettings.onlyChecks {
            declaration = try declareWithRoutes(
              name, isNew: isNew, registryWriter: registryWriter, on: &connection)
          }
          // Even a new queue can be missing, because another client may have deleted it again.
          if let status = try isNew ? connection.status(ofQueue: name) : existingStatus {
            try report(status, declaration: declaration, isNew: isNew, on: connection)
          } else {
            missingNames.append(name)
          }
        }
        remainingNames.removeAll { $0 == name }
      }
      if let failure { throw failure }
      guard missingNames.isEmpty else {
        let list = missingNames.map { "'\($0)'" }.joined(separator: ", ")
        throw Failure(.configuration, message: "\(connection.address.location): no such queue: \(list)")
      }
    }
  }

  /// Declares a single queue as `run()` does, without a report.
  func declareAndFlush(_ name: String, isNew: Bool, on connection: inout Connection) throws {
    defer { newQueueGuard.waitUntilFlushed() }
    let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
    defer { registryWriter.finish() }
    _ = try declareWithRoutes(name, isNew: isNew, registryWriter: registryWriter, on: &connection)
  }

  /// Declares only the queue of `--dead-letter`, before `queue` is created.
  func declareAndFlushDeadLetterQueue(of queue: Queue, on connection: inout Connection) throws {
    defer { newQueueGuard.waitUntilFlushed() }
    let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
    defer { registryWriter.finish() }
    _ = try declareDeadLetterQueue(of: queue, registryWriter: registryWriter, on: &connection)
  }

  /// Returns what the options and WORKQ_QUEUE_TYPE ask of a work queue.
  func request(named name: String) throws(Failure) -> WorkQueueRequest {
    queueSettings.request(named: name, preferredType: try preferredType())
  }

  /// Returns the type in WORKQ_QUEUE_TYPE, unless the options make that variable irrelevant.
  private func preferredType() throws(Failure) -> QueueType? {
    guard queueSettings.type == nil, !declareSettings.onlyChecks else { return nil }
    return try settings.connection.newQueueType()
  }

  /// Declares a queue, its dead-letter queue and its bindings, and returns the result of `declareQueue`.
  private func declareWithRoutes(
    _ name: String, isNew: Bool, registryWriter: QueueRegistryWriter, on connection: inout Connection
  ) throws -> Queue? {
    let queue: Queue? = try declareQueue(name, isNew: isNew, on: &connection)
    if isNew, queueSettings.isWorthListing { registryWriter.registerCreatedQueue(name) }
    if let delayQueue = DelayQueue(name: name) {
      // An existing queue is registered, too, because an import of definitions brings the queue but no record.
      if delayQueue.purpose == .delay { registryWriter.registerDelayQueue(delayQueue) }
    } else if let queue {
      let newDeadLetterQueue: String? = try declareDeadLetterQueue(
        of: queue, registryWriter: registryWriter, on: &connection)
      if let newDurableQueue = isNew && queue.isDurable ? name : newDeadLetterQueue {
        try warnAboutPowerCuts(inNewQueue: newDurableQueue, on: connection)
      }
    }
    for binding in declareSettings.bindings { try bind(name, to: binding, on: connection) }
    return queue
  }

  /// Prints the warnings of `DeclareAdvice` once, because all named queues get the same properties.
  func warnAboutProperties(of names: [String], on connection: Connection) {
    guard let version = connection.brokerVersion else { return }
    guard let name = names.first, queueSettings.declaration(named: name) != nil else { return }
    let queue: Queue = queueSettings.request(named: name, preferredType: nil).newDeclaration(on: version)
    for warning in DeclareAdvice.warnings(for: queue, on: version) { console.warning(warning) }
  }

  /// Declares one queue as the options say.
  ///
  /// - Returns: The declaration that the broker has accepted. If no option sets a property, that is only the name and
  ///   the type of a work queue that was created, and nil for any other queue.
  private func declareQueue(_ name: String, isNew: Bool, on connection: inout Connection) throws -> Queue? {
    let delayQueue = DelayQueue(name: name)
    guard queueSettings.declaration(named: name) != nil else {
      guard isNew else { return nil }
      let workQueue: QueueSetup.Target = .queue(name, type: try preferredType(), isKnownMissing: true)
      let resolved: QueueSetup.ResolvedQueue = try Connection.setUp(
        delayQueue.map { .delayQueue($0) } ?? workQueue, on: &connection, guardedBy: newQueueGuard)
      guard case .created(_, let type) = resolved.event else { return nil }
      return Queue(name: name, type: type)
    }
    var request: WorkQueueRequest = try request(named: name)
    if let delayQueue {
      // A delay queue gets the properties that its name implies, and not the options' properties. Otherwise it would
      // not dead-letter its tasks to the work queue.
      let version = connection.brokerVersion
      let isClassic: Bool = queueSettings.type == .classic
      // An existing queue may be older than this version of workq, or of RabbitMQ.
      let existing: Queue? = try (isNew || isClassic ? [] : delayQueue.knownDeclarations(on: version)).first {
        try $0.arguments.queueType == .quorum && QueueLifetimeProbe.checkExists($0, on: connection)
      }
      let declaration: Queue =
        existing ?? (isClassic ? delayQueue.declaration.asClassic : delayQueue.declaration(on: version))
      request = WorkQueueRequest(declaration, preferredType: nil, hasRawArguments: true)
    }
    let declarer = QueueDeclarer(request: request, rawArgumentNames: queueSettings.extraArguments.map(\.name))
    let queue: Queue = try declarer.declare(on: &connection)
    if !isNew, let note = DeclareAdvice.sharingNote(for: request.queue, acceptedAs: queue) {
      console.terminalNote(note)
    }
    if isNew, queue.isDurable { newQueueGuard.add(name, createdOn: connection) }
    return queue
  }

  /// Declares the queue of `--dead-letter`, and returns its name if that queue is new.
  private func declareDeadLetterQueue(
    of queue: Queue, registryWriter: QueueRegistryWriter, on connection: inout Connection
  ) throws -> String? {
    guard let name = queueSettings.deadLetter?.queue(for: queue.name) else { return nil }
    // Only a quorum queue gets a quorum queue for its dead letters. When RabbitMQ starts, it dead-letters the oldest
    // tasks of a classic queue that is over its length limit, and loses them if their target is a quorum queue.
    // `RestartTests` restarts each supported RabbitMQ with such a queue.
    let isQuorum: Bool = try type(of: queue, on: connection) == .quorum
    let plainType: QueueType? = queue.arguments.queueType == .classic ? .classic : nil
    let resolved: QueueSetup.ResolvedQueue = try Connection.setUp(
      isQuorum ? .failedQueue(name) : .plainQueue(name, type: plainType), on: &connection,
      guardedBy: newQueueGuard)
    if name != queue.name { registryWriter.registerRelatedQueue(name, of: queue.name) }
    return resolved.isNew ? name : nil
  }

  /// Returns the type of a declared queue, and asks the broker if the virtual host's default type applies.
  private func type(of queue: Queue, on connection: Connection) throws(AMQPError) -> QueueType? {
    if let type = queue.arguments.queueType { return type }
    return try connection.revealedType(ofQueue: queue.name)
  }

  /// Warns if a new durable queue is classic only because the options rule out the default queue.
  private func warnAboutPowerCuts(inNewQueue name: String, on connection: Connection) throws(AMQPError) {
    let request: WorkQueueRequest = queueSettings.request(named: name, preferredType: nil)
    guard request.excludesDefaultQueue, request.queue.arguments.queueType == nil,
      connection.brokerVersion?.classicQueuesSkipFsync == true,
      try connection.revealedType(ofQueue: name) != .quorum
    else { return }
    console.warning(
      "with these options, '\(name)' is a classic queue, so a power cut of the broker can lose its newest tasks"
    )
  }

  /// Warns about the properties that lose tasks, most of them in only one type of queue.
  ///
  /// A delay queue gets no warning, because it ignores the options.
  private func warnAboutLosses(in queue: Queue, isNew: Bool, on connection: Connection) throws(AMQPError) {
    guard DelayQueue(name: queue.name) == nil else { return }
    let dropWarning =
      DeclareAdvice.zeroLimitWarning(forNew: queue) ?? DeclareAdvice.dropHeadWarning(forNew: queue)
    if isNew, let dropWarning { console.warning(dropWarning) }
    let classicWarning = DeclareAdvice.restartWarning(ifClassic: queue)
    let version = connection.brokerVersion
    let quorumWarnings = [
      queue.arguments["x-expires"].map { _ in DeclareAdvice.expiryWarning(forQuorumQueue: queue.name) },
      isNew ? DeclareAdvice.refusedCopyWarning(ifQuorum: queue, on: version) : nil,
    ].compactMap(\.self)
    guard classicWarning != nil || !quorumWarnings.isEmpty else { return }
    let type: QueueType = try type(of: queue, on: connection) ?? .classic
    if type == .classic, let classicWarning { console.warning(classicWarning) }
    if type == .quorum { for warning in quorumWarnings { console.warning(warning) } }
  }

  private func warnIfConsumerTimeoutIsIgnored(forExistingQueue name: String, on connection: Connection) {
    guard let version = connection.brokerVersion,
      let queue = queueSettings.declaration(named: name),
      let warning = DeclareAdvice.consumerTimeoutWarning(
        forExisting: queue, in: connection.address.vhost, on: version)
    else { return }
    console.warning(warning)
  }

  private func bind(_ name: String, to binding: Binding, on connection: Connection) throws {
    do throws(AMQPError) {
      try binding.bind(name, on: connection)
    } catch {
      guard error.kind == .notFound else { throw error }
      throw Failure(
        .configuration,
        message: "\(connection.address.location): \(error.fullDescription) "
          + "(create the exchange first; the queue exists now)")
    }
  }

  /// Asks the broker for the type of a queue; an error is only described, because `--verbose` changes no exit code.
  private func fetchTypeDescription(of name: String, on connection: Connection) -> String {
    // Another broker might accept the probe's consumer, and so delete an auto-delete queue.
    guard connection.brokerVersion != nil else { return "unknown" }
    do throws(AMQPError) {
      return try connection.detectType(ofQueue: name)?.rawValue ?? "unknown"
    } catch {
      return "unknown: \(error.detail)"
    }
  }

  /// Prints a queue's counts, and with `--recreate` its `outcome`, after the warnings about its accepted `declaration`.
  func report(
    _ status: Queue.Status, declaration: Queue?, isNew: Bool, outcome: Recreate.Outcome? = nil,
    on connection: Connection
  ) throws(AMQPError) {
    if let declaration { try warnAboutLosses(in: declaration, isNew: isNew, on: connection) }
    if !isNew { warnIfConsumerTimeoutIsIgnored(forExistingQueue: status.name, on: connection) }
    console.debug("the type of '\(status.name)' is \(fetchTypeDescription(of: status.name, on: connection))")
    // Scripts match the plural, and the end of the line.
    let noun: String = status.consumerCount == 1 && Console.stdoutIsTerminal ? "consumer" : "consumers"
    var typeNote: String = ""
    if isNew, outcome == nil, Console.stdoutIsTerminal,
      let type = try type(of: declaration ?? Queue(name: status.name), on: connection)
    {
      typeNote = " (new \(type.rawValue) queue)"
    }
    let change: String = outcome.map { "\($0.rawValue), " } ?? ""
    console.print(
      json: [
        .queue: status.name, .waiting: status.readyCount, .consumers: status.consumerCount,
        .created: isNew && outcome != .recreated, .recreated: outcome.map { $0 == .recreated },
      ],
      orText:
        "\(status.name): \(change)\(status.readyCount) waiting, \(status.consumerCount) \(noun)\(typeNote)")
  }
}
