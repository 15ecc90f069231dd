internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// One move of a `QueueConversion`, which stops if the target loses tasks, as it does under a policy that AMQP cannot show.
struct CountedMove {
  /// The number of moved tasks after which the target is counted again.
  private static let countInterval: Int = 1000

  private let plan: RecreatePlan
  private let source: String
  private let target: String

  init(_ plan: RecreatePlan, from source: String, to target: String) {
    self.plan = plan
    self.source = source
    self.target = target
  }

  /// Moves the tasks that are ready now, or fewer after a signal.
  func run(on connection: inout Connection, signals: borrowing Signals) throws {
    defer { ProgressLine.remove() }
    let report = MoveReport(source: source, console: plan.console)
    let options = QueueBrowser.Options(.transfer(to: target), from: source)
    let browser = try QueueBrowser(options, on: &connection, report: report.handle)
    defer { connection = browser.sourceConnection }

    let initialStatus: Queue.Status = try countTarget(on: connection)
    var hasConsumers: Bool = initialStatus.consumerCount > 0
    var countedMoves: Int = 0
    var missingCount: Int = 0
    func compareCounts() throws(AMQPError) {
      countedMoves = browser.summary.movedCount
      let status: Queue.Status = try countTarget(on: browser.sourceConnection)
      // The count of a queue says nothing once a consumer has taken tasks from it.
      if status.consumerCount > 0 { hasConsumers = true }
      missingCount = hasConsumers ? 0 : Int(initialStatus.readyCount) + countedMoves - Int(status.readyCount)
    }

    let exitReason = try browser.run(signals: signals) { () throws(AMQPError) in
      if browser.summary.movedCount >= countedMoves + Self.countInterval { try compareCounts() }
      return missingCount <= 0
    }
    if case .killed = exitReason { return }
    try compareCounts()
    guard missingCount <= 0 else {
      throw plan.refusal(
        .partiallyPublished,
        "'\(target)' has lost \(NumberFormat.taskCount(missingCount)) during the move, to a policy's limit, a TTL or "
          + "another client (see 'rabbitmqctl list_queues name effective_policy_definition')")
    }
    if case .publishFailed(let error) = exitReason {
      let remainingCount: Int = browser.summary.initialReadyCount - browser.summary.movedCount
      throw plan.refusal(
        ExitStatus(error.kind),
        "'\(target)' has not accepted \(NumberFormat.taskCount(remainingCount)): \(error.detail)")
    }
  }

  private func countTarget(on connection: Connection) throws(AMQPError) -> Queue.Status {
    let operation = "move to queue '\(target)'"
    guard let status = try connection.status(ofQueue: target, retryTimeout: connection.options.rpcTimeout)
    else {
      throw AMQPError(.notFound, operation: operation, detail: "there is no such queue")
    }
    guard !status.mayBeFalselyEmpty else {
      throw AMQPError(.unavailable, operation: operation, detail: "the broker cannot count its tasks")
    }
    return status
  }
}
