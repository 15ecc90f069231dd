internal import AMQP
internal import WorkQueue

/// The queue that `declare --recreate` should leave behind, and the messages that all steps of the change share.
struct RecreatePlan {
  static let policyAdvice: String = "rabbitmqctl's list_policies or list_operator_policies shows its policies"

  private(set) var settings: Settings
  let name: String
  let address: Address

  var console: Console { settings.output.console }
  var declare: Declare { Declare(settings: settings) }
  /// The queue in which the tasks wait during the change.
  var temporaryName: String { RelatedQueueNames(of: name).conversionQueue }
  var declaration: Queue {
    guard let queue = settings.declare.queue.declaration(named: name) else {
      preconditionFailure("--recreate needs --type, which is a property")
    }
    return queue
  }
  /// The command line of this process, as a command to suggest.
  var commandLine: String {
    (["workq"] + RawArguments.strings().map { Quoted.shellWord($0.withURLPlaceholder) }).joined(
      separator: " ")
  }

  /// Gives a failed queue the arguments with which a worker would create it, unless the options set them.
  mutating func addFailedQueueArguments(for version: BrokerVersion?) {
    let arguments: FieldTable = declaration.arguments
    guard RelatedQueueNames.isFailedQueue(name), arguments.queueType == .quorum else { return }
    var usualArguments: FieldTable = QueueSetup.failedQueueDeclaration(name, version: version).arguments
    // `WorkQueueRequest` adds this argument to a new queue, and accepts an existing queue without it.
    usualArguments["x-overflow"] = nil
    settings.declare.queue.extraArguments += usualArguments.entries.filter { arguments[$0.name] == nil }
  }

  /// Sends `queue.declare`, and returns false if the queue exists with properties that the options do not accept.
  func declareUnlessDifferent(on connection: Connection) throws -> Bool {
    let request: WorkQueueRequest = settings.declare.queue.request(named: name, preferredType: nil)
    for declaration in request.acceptedDeclarations(
      on: BrokerVersion(serverVersion: connection.serverVersion))
    {
      do throws(AMQPError) {
        try connection.perform(.declare(declaration))
        return true
      } catch {
        guard !error.isTransient else { throw error }
        guard error.mismatch != nil else { throw Failure(declareError: error, at: address.location) }
      }
    }
    return false
  }

  // MARK: Messages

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
