internal import AMQP
internal import WorkQueue

/// The queue that `declare --recreate` should leave behind, and the messages that all steps of the change share.
struct RecreatePlan {
  static let countRecipe: String = "'Count before you delete' in docs/production.md"
  static let policyAdvice: String = "rabbitmqctl's list_policies or list_operator_policies shows its policies"

  let settings: Settings
  let name: String
  let address: Address
  /// The broker's version, which is nil if the broker is not RabbitMQ.
  let version: BrokerVersion?
  let request: WorkQueueRequest
  /// The type of the new queue; if `declaration` leaves that to the broker, `RecreateChecks` finds it out.
  var newType: QueueType?
  /// What the broker reveals of the existing queue, if that differs from `declaration`.
  var oldQueue: Queue?

  init(settings: Settings, name: String, on connection: Connection) throws(Failure) {
    self.settings = settings
    self.name = name
    address = connection.address
    version = connection.brokerVersion
    request = try Declare(settings: settings).request(named: name)
    newType = declaration.arguments.queueType
  }

  var console: Console { settings.output.console }
  var declare: Declare { Declare(settings: settings) }
  /// The queue in which the tasks wait during the change.
  var temporaryName: String { RelatedQueueNames(of: name).conversionQueue }
  /// The queue that the same options would create without `--recreate`.
  var declaration: Queue { request.newDeclaration(on: version) }
  /// `declaration`, with the type quorum also if that is the virtual host's default.
  var typedDeclaration: Queue {
    var queue: Queue = declaration
    if newType == .quorum { queue.arguments.queueType = .quorum }
    return queue
  }
  /// The command line of this process, as a command to suggest.
  var commandLine: String {
    (["workq"] + RawArguments.strings().map { Quoted.shellWord($0.withURLPlaceholder) }).joined(
      separator: " ")
  }

  /// Sends `queue.declare`, and returns false if the queue exists with other properties.
  func declareUnlessDifferent(on connection: Connection) throws -> Bool {
    do throws(AMQPError) {
      try connection.perform(.declare(declaration))
    } catch {
      guard !error.isTransient else { throw error }
      guard error.mismatch != nil else { throw Failure(declareError: error, at: address.location) }
      return false
    }
    // A quorum queue does not compare `x-max-priority`, nor the type with `relaxed_checks_on_redeclaration`.
    let arguments: FieldTable = declaration.arguments
    guard arguments.queueType == .classic || arguments["x-max-priority"] != nil else { return true }
    return try connection.revealedType(ofQueue: name) != .quorum
  }

  // MARK: Messages

  /// What the new queue will be, such as "the default queue with --dead-letter".
  var newQueueDescription: String {
    let isDefaultQueue: Bool =
      request.choosesDefaultQueue(on: version) && !RelatedQueueNames.isFailedQueue(name)
    let kind: String =
      isDefaultQueue ? "the default queue, of the type quorum," : "a \((newType ?? .classic).rawValue) queue"
    let queue: Queue = request.queue
    var options: [String] =
      (queue.isDurable ? [] : ["--transient"]) + (queue.isAutoDelete ? ["--auto-delete"] : [])
    for argument in queue.arguments.entries where argument.name != "x-queue-type" {
      let option: String = QueueSettings.option(for: argument.name) ?? argument.name
      if !options.contains(option) { options.append(option) }
    }
    return "\(kind) with \(options.isEmpty ? "no further properties" : options.joined(separator: " "))"
  }

  func refusal(_ status: ExitStatus, _ reason: String) -> Failure {
    Failure(status, message: "\(address.location): cannot recreate queue '\(name)': \(reason)")
  }

  func refusal(forQueueInUse queue: String) -> Failure {
    let pause: String = settings.connection.suggestedCommand("pause", Quoted.queueArgument(queue))
    return refusal(
      .temporaryFailure,
      "'\(queue)' is in use (stop other programs' consumers, and pause the workers: \(pause) -- \(commandLine))"
    )
  }

  func refusal(forRefilledQueue queue: String) -> Failure {
    // AMQP cannot count the tasks that have fallen due, and that the broker is still dead-lettering to the work queue.
    let dueTaskAdvice: String =
      queue == name ? "if many retries or delayed tasks are falling due, repeat the command; otherwise, " : ""
    return refusal(
      .temporaryFailure,
      "'\(queue)' does not stay empty and unused (\(dueTaskAdvice)stop its publishers and workers)")
  }

  func refusal(forDelayedRetriesIn queue: String) -> Failure {
    refusal(
      .configuration,
      "'\(queue)' does not return a requeued message at once, so it can hide tasks (remove its policy's keys that delay "
        + "or drop such messages, usually delayed-retry-*, and wait until no task is hidden; see \(Self.countRecipe))"
    )
  }

  func failure(forLostCount count: Int, in queue: String) -> Failure {
    Failure(
      .partiallyPublished,
      message:
        "\(address.location): '\(queue)' has lost \(NumberFormat.taskCount(count)) during the change, to a "
        + "policy, a TTL or another client (\(Self.policyAdvice))")
  }

  /// Returns the failure for an error of an unfinished change, which says where the tasks are.
  func failure(for error: any Error, mayHaveStrandedTasks: Bool) -> Failure {
    let brokerFailure: Failure? = (error as? AMQPError).map { Failure($0, at: address.location) }
    let cause: Failure = brokerFailure ?? error as? Failure ?? Failure(.software, message: "\(error)")
    let tasks: String = cause.status == .partiallyPublished ? "the other tasks" : "the tasks"
    let place: String = mayHaveStrandedTasks ? strandedTasksNotice : "\(tasks) are in '\(name)'"
    return Failure(
      cause.status, message: "\(cause.message); \(place) (to finish, correct that, and run: \(commandLine))")
  }

  var strandedTasksNotice: String { "tasks may wait in '\(temporaryName)', where no worker looks" }
}
