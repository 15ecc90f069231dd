package import AMQP

/// Finds out which processes a worker would start for some deliveries, without starting any (`work --dry-run`).
package struct CommandPreview {
  package enum Step {
    /// One process would get these tasks. `arguments` begins with the program, and `stdin` is nil if it has no task.
    case run([Delivery], arguments: [[UInt8]], stdin: [UInt8]?)
    /// The task would be parked without a run.
    case park(Delivery, reason: RunResult)
  }

  /// The steps for the first tasks of a queue.
  package struct Listing {
    package var steps: [Step] = []
    /// The number of tasks in all steps.
    package var taskCount: Int = 0
    /// Whether the last step is a batch that a further task would join.
    package var endsWithIncompleteBatch: Bool = false
  }

  private struct WaitingTask: CommandTask {
    let delivery: Delivery
    let queueName: String
    let number: Int
    let attempt: Int

    var message: Message { delivery.message }
    var origin: (exchange: String, routingKey: String) { delivery.origin }
    var wasDelivered: Bool { delivery.history.wasDeliveredBefore }
  }

  private let command: Command.Options
  private let policy: RetryPolicy
  private let builder: InputBuilder

  package init(command: Command.Options, policy: RetryPolicy) {
    if case .resident = command.mode { assertionFailure("a resident command has no command line for a task") }
    self.command = command
    self.policy = policy
    builder = InputBuilder(command)
  }

  /// Lists the steps for the tasks of one queue, on the assumption that every batch fills up and succeeds.
  ///
  /// The listing ends as soon as it has `minTaskCount` tasks and no incomplete batch.
  package func listing(for deliveries: [Delivery], from queue: String, minTaskCount: Int) -> Listing {
    var listing = Listing()
    var batch: [WaitingTask] = []
    var batchBytes = 0
    for delivery in deliveries.map(\.resettingAttemptsIfParked) {
      if listing.taskCount >= minTaskCount, batch.isEmpty { break }
      listing.taskCount += 1
      // The worker replaces a task with another queue's counts by a copy without them.
      let attempt: Int =
        delivery.history.mayHaveForeignCounts ? delivery.attempt : policy.attempt(of: delivery)
      let task = WaitingTask(
        delivery: delivery, queueName: queue, number: listing.taskCount, attempt: attempt)
      if let reason = reasonToPark(task) {
        listing.steps.append(.park(delivery, reason: reason))
      } else if let size = batchSize(for: task) {
        batch.append(task)
        batchBytes += task.message.body.count
        guard BatchQueue.isComplete(taskCount: batch.count, byteCount: batchBytes, size: size) else {
          continue
        }
        listing.steps.append(step(for: batch))
        batch = []
        batchBytes = 0
      } else {
        listing.steps.append(step(for: [task]))
      }
    }
    listing.endsWithIncompleteBatch = !batch.isEmpty
    if !batch.isEmpty { listing.steps.append(step(for: batch)) }
    return listing
  }

  /// Returns why a task would not reach a process; `Planner.planRun(of:after:)` has the worker's side of this.
  private func reasonToPark(_ task: WaitingTask) -> RunResult? {
    let history = task.delivery.history
    if history.isPoison { return .workersDied(startCount: history.recordedStarts) }
    if task.delivery.postponementCount > 0 {
      return .attemptsExceeded(attemptCount: task.delivery.attempt - 1)
    }
    if policy.isExhausted(beforeAttempt: task.attempt) {
      return .attemptsExceeded(attemptCount: task.attempt - 1)
    }
    return builder.validationError(for: task.message.body)
  }

  /// Returns the size of the batch that a task would join; nil if the task would run alone, as in `BatchRunner`.
  private func batchSize(for task: WaitingTask) -> Int? {
    guard case .batch(let format, let size, _) = command.mode else { return nil }
    let fitsFormat = format.validationError(for: task.message.body) == nil
    return fitsFormat && !task.delivery.history.isAlwaysIsolated ? size : nil
  }

  private func step(for tasks: [WaitingTask]) -> Step {
    let input: InputBuilder.Input
    if case .batch(let format, _, _) = command.mode {
      input = builder.input(forBatch: tasks, format: format)
    } else {
      assert(tasks.count == 1, "only a batch has several tasks")
      do throws(RunResult) {
        input = try builder.input(for: tasks[0].message.body)
      } catch {
        return .park(tasks[0].delivery, reason: error)
      }
    }
    let arguments = input.arguments.dropLast().split(separator: 0, omittingEmptySubsequences: false)
    return .run(
      tasks.map(\.delivery), arguments: arguments.map { Array($0) },
      stdin: command.hasBodyOnStdin ? input.stdin : nil)
  }
}
