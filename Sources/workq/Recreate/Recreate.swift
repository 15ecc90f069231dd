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
      var recreate = Recreate(plan: try RecreatePlan(settings: settings, name: name, on: connection))
      try recreate.run(on: &connection)
    }
  }

  private mutating func run(on connection: inout Connection) throws {
    try RecreateChecks(plan: plan).checkNames()
    let lock: RecreateLock = try acquireLock(on: connection)
    let state: QueueState = try compare(on: connection)
    let isInterrupted: Bool = try connection.status(ofQueue: plan.temporaryName) != nil
    plan.declare.warnAboutProperties(of: [plan.name], on: connection)
    guard state == .different || isInterrupted else {
      try lock.release()
      try plan.declare.declareAndFlush(plan.name, isNew: state == .missing, on: &connection)
      return try report(state == .missing ? .created : .unchanged, on: &connection)
    }

    if isInterrupted { try RecreateChecks(plan: plan).checkTemporaryQueue(on: connection) }
    do {
      plan.newType = try RecreateChecks(plan: plan).checkBeforeQuestion(state, on: connection)
      try confirm(deletesQueue: state == .different, isInterrupted: isInterrupted)
    } catch  where isInterrupted {
      throw plan.failure(for: error, mayHaveStrandedTasks: true)
    }
    let conversion = try QueueConversion(plan, lock: lock, on: connection)
    try conversion.run(from: state)
    try report(.recreated, on: &connection)
    if plan.newType == .quorum { try warnIfFailedQueueIsClassic(on: connection) }
  }

  private func acquireLock(on connection: Connection) throws -> RecreateLock {
    do throws(AMQPError) {
      return try RecreateLock(for: plan.name, on: connection)
    } catch {
      guard error.kind == .locked else { throw error }
      throw plan.refusal(.temporaryFailure, "another --recreate is running (try again when it has ended)")
    }
  }

  /// Compares the queue with the plan's declaration, and records in the plan what a different queue is.
  private mutating func compare(on connection: Connection) throws -> QueueState {
    guard try connection.status(ofQueue: plan.name) != nil else { return .missing }
    if try plan.declareUnlessDifferent(on: connection) { return .equal }
    guard plan.version != nil else { throw plan.refusal(.configuration, "the broker is not RabbitMQ") }
    var oldQueue: Queue = try QueueLifetimeProbe.learnDeclaration(of: plan.name, on: connection).queue
    oldQueue.arguments.queueType = try connection.detectType(ofQueue: plan.name)
    plan.oldQueue = oldQueue
    return .different
  }

  /// Throws unless the user has given `--force`, or agrees at a terminal.
  private func confirm(deletesQueue: Bool, isInterrupted: Bool) throws(Failure) {
    var effects: [String] = []
    if deletesQueue {
      let deadLetterOption: String? = plan.oldQueue.flatMap {
        DeclareAdvice.lostDeadLetterOption(replacing: $0, by: plan.declaration)
      }
      effects.append(
        "its bindings and its old properties go\(deadLetterOption.map { ", including \($0)" } ?? "")")
      effects.append("its tasks stay, but a new task can be lost unless you stop its publishers first")
    }
    if isInterrupted {
      effects.append("'\(plan.temporaryName)' is deleted after its tasks have moved to '\(plan.name)'")
    }
    let effect: String = effects.joined(separator: "; ")
    let asks: Bool = !plan.settings.declare.skipsConfirmation
    if asks, !Console.canPrompt {
      throw plan.refusal(.usage, "\(effect), and workq cannot ask first without a terminal (add --force)")
    }
    if let oldQueue = plan.oldQueue,
      let warning = DeclareAdvice.lostSafeguardsWarning(replacing: oldQueue, by: plan.typedDeclaration)
    {
      console.alwaysWarn(warning)
    }
    guard asks else { return }
    let question: String =
      "Recreate '\(plan.name)' at \(plan.address.location) as \(plan.newQueueDescription)? Then \(effect)."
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
