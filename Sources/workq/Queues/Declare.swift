internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// What `workq declare` does, besides creating the queue or instead of it.
struct DeclareSettings: Equatable {
  var onlyChecks = false
  var bindings: [Declare.Binding] = []
  var queue = QueueSettings()
}

/// `workq declare`: makes sure that queues exist.
struct Declare {
  let settings: Settings
  private let newQueueGuard: NewQueueGuard = NewQueueGuard()
  private var declareSettings: DeclareSettings { settings.declare }
  private var queueSettings: QueueSettings { declareSettings.queue }

  func run() throws {
    let names = try settings.connection.queueNames(settings.operands)
    var (remaining, missing) = (names, [String]())
    // One flush covers all queues, including those that were created before a failure.
    defer { newQueueGuard.waitUntilFlushed() }
    try settings.withConnection(for: "declare") { link, console in
      if remaining.count == names.count {
        warnAboutProperties(of: names, serverVersion: link.serverVersion, console: console)
      }
      let recorder = QueueRegistryWriter(link.options)
      let failure = try settings.forEachContinuingOnFailure(remaining, on: &link, console: console) {
        name, link in
        if let (status, isNew) = try declareWithBindings(name, registryWriter: recorder, on: &link) {
          if try isExpiringQuorumQueue(name, on: link) {
            console.warning(DeclareAdvice.expiryWarning(forQuorumQueue: name))
          }
          report(status, isNew: isNew, to: console)
        } else {
          missing.append("'\(name)'")
        }
        remaining.removeAll { $0 == name }
      }
      recorder.finish()
      if let failure { throw failure }
      guard missing.isEmpty else {
        throw Failure(
          .configuration,
          message: "\(link.address.location): no such queue: \(missing.joined(separator: ", "))")
      }
    }
  }

  private func warnAboutProperties(of names: [String], serverVersion broker: String, console: Console) {
    guard let version = BrokerVersion(serverVersion: broker) else { return }
    guard let queue = names.first.flatMap({ queueSettings.declaration(named: $0) }) else { return }
    for note in DeclareAdvice.warnings(for: queue, on: version) { console.warning(note) }
  }

  /// Declares one queue as the options say, with its bindings and its dead-letter queue.
  ///
  /// - Returns: nil when it is missing, with `--check`.
  private func declareWithBindings(
    _ name: String, registryWriter recorder: QueueRegistryWriter, on link: inout Connection
  ) throws -> (Queue.Status, isNew: Bool)? {
    let found = try Connection.verifiedStatus(ofQueue: name, on: &link)
    if declareSettings.onlyChecks { return found.map { ($0, false) } }
    let waiting = DelayQueue(name: name)
    if let queue = queueSettings.declaration(named: name) {
      // With other properties than its name says, a waiting queue would not return its tasks.
      let declaration = waiting?.declaration
      try declare((queueSettings.type == "classic" ? declaration?.asClassic : declaration) ?? queue, on: link)
      if found == nil, queue.isDurable { newQueueGuard.add(name, createdOn: link) }
    } else if found == nil {
      try link.setUp(
        waiting.map { .delayQueue($0) } ?? .queue(name, isKnownMissing: true), guardedBy: newQueueGuard)
    }
    if waiting == nil, let other = queueSettings.deadLetter?.queue(for: name) {
      // While a broker starts, a classic queue loses the tasks that it dead-letters to a quorum queue.
      let sameType = QueueSetup.Target.queue(other, type: queueSettings.type == "classic" ? .classic : nil)
      try link.setUp(
        try isQuorumQueue(name, on: link) ? .failedQueue(other) : sameType, guardedBy: newQueueGuard)
      if other != name { recorder.register(other, forWorkQueue: name, at: link.address) }
    }
    for binding in declareSettings.bindings { try self.bind(name, to: binding, on: link) }
    return try (found ?? link.status(ofQueue: name)).map { ($0, found == nil) }
  }

  /// Whether the options give `x-expires` to a quorum queue.
  ///
  /// A waiting queue ignores the options.
  private func isExpiringQuorumQueue(_ name: String, on link: Connection) throws(AMQPError) -> Bool {
    guard let arguments = queueSettings.declaration(named: name)?.arguments, arguments["x-expires"] != nil,
      DelayQueue(name: name) == nil
    else { return false }
    if let type = arguments["x-queue-type"]?.text { return type == "quorum" }
    return try isQuorumQueue(name, on: link)
  }

  /// Whether a queue is one by its option, or by the virtual host's default type.
  private func isQuorumQueue(_ name: String, on link: Connection) throws(AMQPError) -> Bool {
    if let type = queueSettings.type { return type == "quorum" }
    do throws(AMQPError) { return try link.detectType(ofQueue: name) == "quorum" } catch {
      // Who may declare a queue may not always read it.
      guard error.kind == .accessRefused else { throw error }
      return false
    }
  }

  private func declare(_ queue: Queue, on link: Connection) throws {
    do throws(AMQPError) {
      try link.perform(.declare(queue))
    } catch {
      guard !error.isTransient else { throw error }
      let location = link.address.location
      guard let mismatch = error.mismatch else { throw Failure(declareError: error, at: location) }
      let difference = try QueueDifference.find(mismatch, declaration: queue, on: link)
      throw Failure(difference, of: queue.name, at: location)
    }
  }

  private func bind(_ name: String, to binding: Binding, on link: Connection) throws {
    do throws(AMQPError) {
      try link.perform(.bind(name, exchange: binding.exchange, routingKey: binding.routingKey))
    } catch {
      guard error.kind == .notFound else { throw error }
      throw Failure(
        .configuration,
        message:
          "\(link.address.location): \(error.fullDescription) (create the exchange first; the queue exists now)"
      )
    }
  }

  private func report(_ status: Queue.Status, isNew: Bool, to console: Console) {
    console.print(
      json: [
        .queue: status.name, .waiting: status.readyCount, .consumers: status.consumerCount, .created: isNew,
      ],
      orText: "\(status.name): \(status.readyCount) waiting, \(status.consumerCount) consumers")
  }
}

extension Declare {
  /// An exchange and a routing key, as they are typed: "logs:error.#"; the key of "logs:" is empty.
  struct Binding: Equatable {
    let exchange: String
    let routingKey: String

    init?(argument: String) {
      let parts = argument.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
      guard parts.count == 2, !parts[0].isEmpty, !argument.containsEscapedOctets else { return nil }
      (exchange, routingKey) = (String(parts[0]), String(parts[1]))
    }
  }
}

extension Declare {
  static var subcommand: Subcommand {
    Subcommand(
      name: "declare", summary: "Make sure that queues exist", operands: .list("queue", atMost: nil),
      examples: """
        $ workq declare                create task_queue if it is missing
        $ workq declare mail --type quorum --dead-letter
                                       also create mail.failed, for dead letters
        $ workq declare errors --bind logs:error.#
        $ workq declare --check mail   only check: exit code 0 or 78
        """,
      description: """
        workq creates the queues that are missing, and prints how many waiting tasks and consumers each has. \
        If you give properties, an existing queue must have exactly these; otherwise workq names a \
        difference, and exits with 78.
        To change the properties of a queue, stop its workers, move its tasks to another queue (`workq \
        move`), delete the queue (`workq purge --delete`), declare it again, and move the tasks back. For the \
        TTL, lengths and dead letters, you can use a RabbitMQ policy instead.
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [actionOptions, propertyOptions] },
      validate: { (settings) throws(UsageError) in
        let declare = settings.declare
        try declare.queue.validate()
        if let warning = DeclareAdvice.deadLetterOperandWarning(for: settings) {
          settings.warnings.append(warning)
        }
        guard declare.onlyChecks else { return }
        guard declare.queue.declaration(named: "") == nil, declare.bindings.isEmpty else {
          throw UsageError("--check only checks whether a queue exists: leave out its properties and --bind")
        }
      },
      run: { try Declare(settings: $0).run() })
  }

  private static var actionOptions: OptionGroup {
    OptionGroup(
      title: "Actions",
      options: [
        .flag(
          "check", common: true, summary: "Only check: exit with 78 if a queue is missing",
          details: "Cannot be used with --bind or options about properties."
        ) { $0.declare.onlyChecks = true },
        .value(
          "bind", valueName: "exchange:key", repeats: true, common: true,
          summary: "Bind the queue to this exchange with this key",
          details: "The exchange must exist. Can be repeated."
        ) { (settings, value) throws(UsageError) in
          guard let binding = Binding(argument: value) else {
            throw UsageError("invalid binding '\(Quoted.escaped(value))'", advice: "use EXCHANGE:KEY")
          }
          settings.declare.bindings.append(binding)
        },
      ])
  }

  private static var propertyOptions: OptionGroup {
    OptionGroup(
      title: "Queue properties",
      introduction: "If the broker's version ignores or refuses one of them, a message says so.",
      options: [
        .flag("durable", short: "d", common: true, summary: "Survive a restart of the broker (the default)") {
          $0.declare.queue.isDurable = true
        },
        .flag(
          "transient", summary: "Do not survive a restart of the broker",
          details: "RabbitMQ 4.3 may refuse such queues (78).",
          excludes: ["durable": ""]
        ) { $0.declare.queue.isTransient = true },
        .value(
          "type", valueName: "type", complete: .values(QueueSettings.types), common: true,
          summary: "Type: classic, quorum or stream",
          details: "`workq work` refuses streams (78).",
          apply: setWordArgument("x-queue-type", allowed: QueueSettings.types)),
        .value(
          "max-length", valueName: "n", common: true, summary: "Maximum number of waiting tasks",
          apply: setIntegerArgument("x-max-length")),
        .value(
          "max-bytes", valueName: "size",
          summary: "Maximum size of the waiting tasks' bodies, such as 64k or 16M"
        ) {
          (settings, value) throws(UsageError) in
          settings.declare.queue.arguments["x-max-length-bytes"] = .int64(
            try OptionValue.parseByteCount(value))
        },
        .value(
          "overflow", valueName: "how", complete: .values(QueueSettings.overflowModes), common: true,
          summary: "When full: drop-head or reject-publish",
          details:
            "`drop-head`, the default, drops the oldest task. With `reject-publish`, `publish` exits with 75.",
          apply: setWordArgument("x-overflow", allowed: QueueSettings.overflowModes)),
        .value(
          "message-ttl", valueName: "duration", common: true, summary: "Expire tasks after this time",
          details: "Expired tasks are dropped, or sent to the queue of --dead-letter.",
          apply: setDurationArgument("x-message-ttl")),
        .value(
          "expires", valueName: "duration",
          summary: "Delete the queue, with its tasks, when unused for this long",
          details: "A quorum queue is also unused while its workers take no tasks, such as during a pause.",
          apply: setDurationArgument("x-expires")),
        .optionalValue(
          "dead-letter", valueName: "queue", acceptsNextWord: { $0.utf8.first != UInt8(ascii: "-") },
          common: true,
          default: "<queue>.failed", summary: "Send rejected and expired tasks to <queue>",
          details: "A missing <queue> is created. The next word is its name, unless it begins with a dash."
        ) { (settings, value) throws(UsageError) in
          if let value, let objection = QueueName.validationError(for: value) { throw UsageError(objection) }
          settings.declare.queue.deadLetter = QueueSettings.DeadLetterTarget(name: value)
        },
        .value(
          "max-priority", valueName: "n", common: true, summary: "Deliver tasks by priority, from 0 to <n>",
          details: "At most 255, but 10 is enough, because each priority costs the broker memory.",
          apply: setIntegerArgument("x-max-priority", in: 1...255)),
        .value(
          "delivery-limit", valueName: "n",
          summary: "Drop or dead-letter a task that is returned more than <n> times",
          details: "For quorum queues. Workers prevent that if the limit is 10 or more; see workq-queues(7).",
          apply: setIntegerArgument("x-delivery-limit")),
        .flag(
          "single-active-consumer", summary: "Deliver to one consumer at a time; the others stand by",
          details: "To run tasks in order, add --type quorum."
        ) {
          $0.declare.queue.arguments["x-single-active-consumer"] = .boolean(true)
        },
        .value(
          "consumer-timeout", valueName: "duration",
          summary: "Redeliver a task that is not acknowledged in this time",
          details: "See HOW LONG A WORKER CAN HOLD A TASK in workq-queues(7).",
          apply: setDurationArgument("x-consumer-timeout")),
        .value(
          "retry-delay", valueName: "duration",
          summary: "Delay of the queue's own retries (RabbitMQ 4.3, quorum queues)",
          details: "For `work --retry-by broker`. Needs --type quorum.",
          apply: setDurationArgument("x-delayed-retry-min", atMost: DelayQueue.maxDelay)),
        .value(
          "retry-max-delay", valueName: "duration", summary: "Maximum delay of the queue's own retries",
          details: "The default is 1h, or --retry-delay if that is longer. Needs --retry-delay.",
          apply: setDurationArgument("x-delayed-retry-max", atMost: DelayQueue.maxDelay)),
        .flag(
          "auto-delete", summary: "Delete the queue when its last consumer stops",
          details: "Its waiting tasks are lost then."
        ) { $0.declare.queue.isAutoDelete = true },
        .value(
          "arg", valueName: "k=v", repeats: true, summary: "Any other argument: x-name=text or x-name:=5",
          details: "`K:=V` is a number, `true` or `false`. Can be repeated."
        ) { (settings, value) throws(UsageError) in
          settings.declare.queue.extraArguments.append(
            try OptionValue.parseTableEntry(
              value, acceptedForms: "x-name=text, or x-name:=5 for a number, true or false"))
        },
      ])
  }

  /// Sets a queue's argument to the option's value: one of these words.
  private static func setWordArgument(_ argument: String, allowed words: [String]) -> OptionValue.Setter {
    OptionValue.choice(words.map { ($0, $0) }) { $0.declare.queue.arguments[argument] = .text($1) }
  }

  private static func setIntegerArgument(
    _ argument: String, in range: ClosedRange<Int64> = 0...Int64(UInt32.max)
  ) -> OptionValue.Setter {
    OptionValue.integer(in: range) { $0.declare.queue.arguments[argument] = .int64($1) }
  }

  /// As the broker counts: in milliseconds.
  private static func setDurationArgument(_ argument: String, atMost longest: Duration? = nil)
    -> OptionValue.Setter
  {
    OptionValue.duration(atMost: longest) {
      $0.declare.queue.arguments[argument] = .int64($1.roundedMilliseconds)
    }
  }
}
