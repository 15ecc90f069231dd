internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// `workq declare --recreate`: decides whether a queue must change, asks, and reports; `QueueConversion` then changes it.
struct Recreate {
  /// What became of the queue; the raw value is printed.
  enum Outcome: String {
    case unchanged
    case created
    case recreated
  }

  /// How the existing queue compares with the options.
  enum QueueState: Equatable {
    case missing
    case equal
    case different
  }

  private var plan: RecreatePlan
  private var console: Console { plan.console }

  static func run(_ settings: Settings) throws {
    let name: String = try settings.connection.queueNames(settings.operands)[0]
    try settings.withConnection(for: "declare") { connection, _ in
      var recreate = Recreate(plan: RecreatePlan(settings: settings, name: name, address: connection.address))
      try recreate.run(on: &connection)
    }
  }

  private mutating func run(on connection: inout Connection) throws {
    try RecreateChecks(plan: plan).checkNames()
    let lock: RecreateLock = try acquireLock(on: connection)
    let state: QueueState = try compareAndCompletePlan(on: connection)
    let isInterrupted: Bool = try connection.status(ofQueue: plan.temporaryName) != nil
    plan.declare.warnAboutProperties(of: [plan.name], on: connection)
    guard state == .different || isInterrupted else {
      try lock.release()
      try plan.declare.declareAndFlush(plan.name, isNew: state == .missing, on: &connection)
      return try report(state == .missing ? .created : .unchanged, on: &connection)
    }

    if isInterrupted { try RecreateChecks(plan: plan).checkTemporaryQueue(on: connection) }
    do {
      try RecreateChecks(plan: plan).checkBeforeQuestion(state, on: &connection)
      try confirm(deletesQueue: state == .different, isInterrupted: isInterrupted)
    } catch  where isInterrupted {
      throw plan.failure(for: error, mayHaveStrandedTasks: true)
    }
    let conversion = try QueueConversion(plan, lock: lock, on: connection)
    try conversion.run(from: state)
    try report(.recreated, on: &connection)
    if plan.declaration.arguments.queueType == .quorum { try warnIfFailedQueueIsClassic(on: connection) }
  }

  private func acquireLock(on connection: Connection) throws -> RecreateLock {
    do throws(AMQPError) {
      return try RecreateLock(for: plan.name, on: connection)
    } catch {
      guard error.kind == .locked else { throw error }
      throw plan.refusal(.temporaryFailure, "another --recreate is running (try again when it has ended)")
    }
  }

  /// Compares the queue with the options, and adds the arguments of a failed queue unless a plain `declare` would succeed.
  private mutating func compareAndCompletePlan(on connection: Connection) throws -> QueueState {
    let exists: Bool = try connection.status(ofQueue: plan.name) != nil
    if exists, try plan.declareUnlessDifferent(on: connection) { return .equal }
    let plainDeclaration: Queue = plan.declaration
    plan.addFailedQueueArguments(for: BrokerVersion(serverVersion: connection.serverVersion))
    guard exists else { return .missing }
    guard plan.declaration != plainDeclaration else { return .different }
    return try plan.declareUnlessDifferent(on: connection) ? .equal : .different
  }

  /// Throws unless the user has given `--force`, or agrees at a terminal.
  private func confirm(deletesQueue: Bool, isInterrupted: Bool) throws(Failure) {
    guard !plan.settings.declare.skipsConfirmation else { return }
    var effects: [String] = []
    if deletesQueue {
      effects.append(
        "its bindings and its old properties go; its tasks stay, but a new task can be lost unless you stop its publishers first"
      )
    }
    if isInterrupted {
      effects.append("'\(plan.temporaryName)' is deleted after its tasks have moved to '\(plan.name)'")
    }
    let effect: String = effects.joined(separator: "; ")
    guard Console.canPrompt else {
      throw plan.refusal(.usage, "\(effect), and workq cannot ask first without a terminal (add --force)")
    }
    let question = "Recreate '\(plan.name)' at \(plan.address.location)? Then \(effect)."
    guard console.promptYesOrNo(question.sanitized) else {
      throw plan.refusal(.configuration, "the answer was not yes")
    }
  }

  private func report(_ outcome: Outcome, on connection: inout Connection) throws {
    guard let status = try Connection.verifiedStatus(ofQueue: plan.name, on: &connection) else {
      throw Failure(.configuration, message: "\(plan.address.location): no such queue: '\(plan.name)'")
    }
    try plan.declare.report(
      status, declaration: plan.declaration, isNew: outcome != .unchanged, outcome: outcome, on: connection)
  }

  private func warnIfFailedQueueIsClassic(on connection: Connection) throws(AMQPError) {
    guard !RelatedQueueNames.isFailedQueue(plan.name) else { return }
    let failedQueue: String = RelatedQueueNames(of: plan.name).failedQueue
    do throws(AMQPError) {
      guard try connection.detectType(ofQueue: failedQueue) == .classic else { return }
    } catch  where error.kind == .accessRefused {
      return console.debug(error.fullDescription)
    }
    let command: String = plan.settings.connection.suggestedCommand(
      "declare", "--type quorum --recreate", Quoted.queueOperands([failedQueue]))
    console.warning(
      "'\(failedQueue)' is still a classic queue, so a power cut can lose parked tasks (to change it: \(command))"
    )
  }
}
