internal import AMQP
internal import WorkQueue

/// `workq declare`: makes sure that queues exist.
struct Declare {
  let settings: Settings
  private let newQueueGuard: NewQueueGuard = NewQueueGuard()
  private var declareSettings: DeclareSettings { settings.declare }
  private var queueSettings: QueueSettings { declareSettings.queue }
  private var isClassic: Bool { queueSettings.type == .classic }
  private var console: Console { settings.output.console }

  func run() throws {
    let names = try settings.connection.queueNames(settings.operands)
    // If the closure below is repeated on another broker, it continues with the queues that it has not finished.
    var remainingNames = names
    var missingNames: [String] = []
    var createdNames: [String] = []
    // The next broker lists these queues even if they exist, because an unanswered declare may have created them.
    var newNames: Set<String> = []
    defer { warnIfTypeVariableIsIgnored(forCreatedQueues: createdNames) }
    // One flush covers all queues, including queues that were created before a failure.
    defer { newQueueGuard.waitUntilFlushed() }
    try settings.withConnection(for: "declare") { connection, console in
      if remainingNames.count == names.count { warnAboutProperties(of: names, on: connection) }
      let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
      defer { registryWriter.finish() }
      let failure = try settings.forEachContinuingOnFailure(remainingNames, on: &connection) {
        name, connection in
        let existingStatus = try Connection.verifiedStatus(ofQueue: name, on: &connection)
        let isNew = existingStatus == nil && !declareSettings.onlyChecks
        if isNew {
          newNames.insert(name)
        } else if newNames.contains(name), queueSettings.isWorthListing {
          registryWriter.registerCreatedQueue(name)
        }
        if !declareSettings.onlyChecks {
          try declareWithRoutes(name, isNew: isNew, registryWriter: registryWriter, on: connection)
        }
        // Even a new queue can be missing, because another client may have deleted it again.
        if let status = try isNew ? connection.status(ofQueue: name) : existingStatus {
          try report(status, isNew: isNew, on: connection)
          if isNew { createdNames.append(name) }
        } else {
          missingNames.append(name)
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
  func declareAndFlush(_ name: String, isNew: Bool, on connection: Connection) throws {
    defer { newQueueGuard.waitUntilFlushed() }
    let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
    defer { registryWriter.finish() }
    try declareWithRoutes(name, isNew: isNew, registryWriter: registryWriter, on: connection)
  }

  /// Declares only the queue of `--dead-letter`, for a queue whose `--type` is given.
  func declareAndFlushDeadLetterQueue(of name: String, on connection: Connection) throws {
    defer { newQueueGuard.waitUntilFlushed() }
    let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
    defer { registryWriter.finish() }
    try declareDeadLetterQueue(of: name, registryWriter: registryWriter, on: connection)
  }

  /// Declares a queue, its dead-letter queue and its bindings.
  private func declareWithRoutes(
    _ name: String, isNew: Bool, registryWriter: QueueRegistryWriter, on connection: Connection
  ) throws {
    try declareQueue(name, isNew: isNew, registryWriter: registryWriter, on: connection)
    try declareDeadLetterQueue(of: name, registryWriter: registryWriter, on: connection)
    for binding in declareSettings.bindings { try bind(name, to: binding, on: connection) }
  }

  /// Prints the warnings of `DeclareAdvice` once, because all named queues get the same properties.
  func warnAboutProperties(of names: [String], on connection: Connection) {
    guard let version = BrokerVersion(serverVersion: connection.serverVersion) else { return }
    guard let queue = names.first.flatMap({ queueSettings.declaration(named: $0) }) else { return }
    for warning in DeclareAdvice.warnings(for: queue, on: version) { console.warning(warning) }
  }

  /// Declares one queue as the options say, and registers it.
  private func declareQueue(
    _ name: String, isNew: Bool, registryWriter: QueueRegistryWriter, on connection: Connection
  ) throws {
    let delayQueue = DelayQueue(name: name)
    if let queue = queueSettings.declaration(named: name) {
      // A delay queue gets the properties that its name implies, and not the options' properties. Otherwise it would
      // not dead-letter its tasks to the work queue.
      let version = BrokerVersion(serverVersion: connection.serverVersion)
      let delayDeclaration =
        isClassic ? delayQueue?.declaration.asClassic : delayQueue?.declaration(on: version)
      try declare(delayDeclaration ?? queue, on: connection)
      if isNew, queue.isDurable { newQueueGuard.add(name, createdOn: connection) }
    } else if isNew {
      try connection.setUp(
        delayQueue.map { .delayQueue($0) } ?? .queue(name, isKnownMissing: true), guardedBy: newQueueGuard)
    }
    if isNew, queueSettings.isWorthListing { registryWriter.registerCreatedQueue(name) }
    // An existing queue is registered, too, because its creator may have been an earlier version.
    if let delayQueue, delayQueue.purpose == .delay { registryWriter.registerDelayQueue(delayQueue) }
  }

  /// Declares the queue of `--dead-letter`, which a delay queue ignores.
  private func declareDeadLetterQueue(
    of name: String, registryWriter: QueueRegistryWriter, on connection: Connection
  ) throws {
    guard DelayQueue(name: name) == nil, let deadLetterQueue = queueSettings.deadLetter?.queue(for: name)
    else { return }
    // Only a quorum queue gets a quorum queue for its dead letters. When RabbitMQ starts, it dead-letters the oldest
    // tasks of a classic queue that is over its length limit, and loses them if their target is a quorum queue.
    // `RestartTests` restarts each supported RabbitMQ with such a queue.
    let isQuorum = try detectQuorumType(ofQueue: name, on: connection)
    let otherTarget = QueueSetup.Target.queue(deadLetterQueue, type: isClassic ? .classic : nil)
    try connection.setUp(isQuorum ? .failedQueue(deadLetterQueue) : otherTarget, guardedBy: newQueueGuard)
    if deadLetterQueue != name { registryWriter.registerRelatedQueue(deadLetterQueue, of: name) }
  }

  /// Warns about the options that lose tasks, most of them in only one type of queue, which may be the default type.
  ///
  /// A delay queue gets no warning, because it ignores the options.
  private func warnAboutLosses(in name: String, isNew: Bool, on connection: Connection) throws(AMQPError) {
    guard let queue = queueSettings.declaration(named: name), DelayQueue(name: name) == nil else { return }
    if isNew, let warning = DeclareAdvice.zeroLimitWarning(forNew: queue) { console.warning(warning) }
    let classicWarning = DeclareAdvice.restartWarning(ifClassic: queue)
    let version = BrokerVersion(serverVersion: connection.serverVersion)
    let quorumWarnings = [
      queue.arguments["x-expires"].map { _ in DeclareAdvice.expiryWarning(forQuorumQueue: name) },
      isNew ? DeclareAdvice.refusedCopyWarning(ifQuorum: queue, on: version) : nil,
    ].compactMap(\.self)
    guard classicWarning != nil || !quorumWarnings.isEmpty else { return }
    var type = queue.arguments.queueType
    if type == nil { type = try detectQuorumType(ofQueue: name, on: connection) ? .quorum : .classic }
    if type == .classic, let classicWarning { console.warning(classicWarning) }
    if type == .quorum { for warning in quorumWarnings { console.warning(warning) } }
  }

  private func warnIfTypeVariableIsIgnored(forCreatedQueues names: [String]) {
    let untypedNames = names.filter {
      DelayQueue(name: $0) == nil && queueSettings.declaration(named: $0)?.arguments.queueType == nil
    }
    guard Environment["WORKQ_QUEUE_TYPE"] != nil, !untypedNames.isEmpty else { return }
    console.warning(
      "WORKQ_QUEUE_TYPE does not apply to declare, so \(Quoted.names(untypedNames)) got the broker's default type "
        + "(to choose the type of a new queue, use --type)")
  }

  private func warnIfConsumerTimeoutIsIgnored(forExistingQueue name: String, on connection: Connection) {
    guard let version = BrokerVersion(serverVersion: connection.serverVersion),
      let queue = queueSettings.declaration(named: name),
      let warning = DeclareAdvice.consumerTimeoutWarning(
        forExisting: queue, in: connection.address.vhost, on: version)
    else { return }
    console.warning(warning)
  }

  /// Finds out whether a queue is a quorum queue.
  ///
  /// Without `--type`, the virtual host's default type applies, so this method asks the broker with `basic.consume`.
  private func detectQuorumType(ofQueue name: String, on connection: Connection) throws(AMQPError) -> Bool {
    if let type = queueSettings.type { return type == .quorum }
    do throws(AMQPError) {
      return try connection.detectType(ofQueue: name) == .quorum
    } catch {
      // A user who may declare a queue does not always have the read permission that `basic.consume` needs.
      guard error.kind == .accessRefused else { throw error }
      return false
    }
  }

  /// Sends `queue.declare`, and turns a permanent refusal into a failure that explains it.
  private func declare(_ queue: Queue, on connection: Connection) throws {
    do throws(AMQPError) {
      try connection.perform(.declare(queue))
    } catch {
      guard !error.isTransient else { throw error }
      let location = connection.address.location
      guard let mismatch = error.mismatch else { throw Failure(declareError: error, at: location) }
      let difference = try QueueDifference.find(mismatch, declaration: queue, on: connection)
      throw Failure(difference, of: queue, at: location)
    }
  }

  private func bind(_ name: String, to binding: Binding, on connection: Connection) throws {
    do throws(AMQPError) {
      try connection.perform(.bind(name, exchange: binding.exchange, routingKey: binding.routingKey))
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
    guard BrokerVersion(serverVersion: connection.serverVersion) != nil else { return "unknown" }
    do throws(AMQPError) {
      return try connection.detectType(ofQueue: name)?.rawValue ?? "unknown"
    } catch {
      return "unknown: \(error.detail)"
    }
  }

  /// Prints a queue's counts, and with `--recreate` its `outcome`, after the warnings about that queue.
  func report(
    _ status: Queue.Status, isNew: Bool, outcome: Recreate.Outcome? = nil, on connection: Connection
  ) throws(AMQPError) {
    try warnAboutLosses(in: status.name, isNew: isNew, on: connection)
    if !isNew { warnIfConsumerTimeoutIsIgnored(forExistingQueue: status.name, on: connection) }
    console.debug("the type of '\(status.name)' is \(fetchTypeDescription(of: status.name, on: connection))")
    // Scripts match the plural.
    let noun: String = status.consumerCount == 1 && Console.stdoutIsTerminal ? "consumer" : "consumers"
    let change: String = outcome.map { "\($0.rawValue), " } ?? ""
    console.print(
      json: [
        .queue: status.name, .waiting: status.readyCount, .consumers: status.consumerCount,
        .created: isNew && outcome != .recreated, .recreated: outcome.map { $0 == .recreated },
      ],
      orText: "\(status.name): \(change)\(status.readyCount) waiting, \(status.consumerCount) \(noun)")
  }
}
