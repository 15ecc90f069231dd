internal import AMQP
internal import WorkQueue

/// One move of a `QueueConversion`, which stops if the target loses tasks, as it does under a policy that AMQP cannot show.
struct CountedMove {
  /// The number of moved tasks after which the target is counted again; a policy can discard these and the copies in flight.
  private static let countInterval: Int = 250

  let plan: RecreatePlan
  let source: String
  let target: String
  /// Whether the move continues unchecked if the target has a consumer, whose tasks look like lost tasks.
  let toleratesConsumers: Bool

  /// Moves the tasks that are ready now, or fewer after a signal, and returns their number.
  func run(on connection: inout Connection, signals: borrowing Signals, visit: (Delivery) -> Void) throws
    -> Int
  {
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
      if status.consumerCount > 0 { hasConsumers = true }
      missingCount = Int(initialStatus.readyCount) + countedMoves - Int(status.readyCount)
    }

    let exitReason = try browser.run(signals: signals, visit: visit) { () throws(AMQPError) in
      if browser.summary.movedCount >= countedMoves + Self.countInterval { try compareCounts() }
      return hasConsumers ? toleratesConsumers : missingCount <= 0
    }
    if case .killed = exitReason { return browser.summary.movedCount }
    try compareCounts()
    if hasConsumers, !toleratesConsumers { throw plan.refusal(forQueueInUse: target) }
    if !hasConsumers, missingCount > 0 { throw plan.failure(forLostCount: missingCount, in: target) }
    if case .publishFailed(let error) = exitReason {
      let tasks: String = NumberFormat.taskCount(
        browser.summary.initialReadyCount - browser.summary.movedCount)
      let advice: String =
        target == plan.temporaryName ? RecreatePlan.policyAdvice : "if it is full, let its workers make room"
      throw plan.refusal(
        ExitStatus(error.kind), "'\(target)' has not accepted \(tasks): \(error.detail) (\(advice))")
    }
    return browser.summary.movedCount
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
