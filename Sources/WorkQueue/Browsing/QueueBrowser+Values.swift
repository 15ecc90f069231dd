package import AMQP
internal import SystemSupport

extension QueueBrowser {
  /// What a browser does with the tasks that it visits.
  package enum Purpose {
    /// All tasks stay in the source; with `maxCount`, only so many are visited.
    case look(maxCount: Int = .max)
    /// The selected tasks are moved to another queue.
    ///
    /// With `keepsAttempts`, a task keeps its failure headers. The output of `transformCommand` replaces its body.
    case move(to: String, keepsAttempts: Bool, transformCommand: Command.Options?)
    /// The tasks are moved to a queue that takes the place of their own, so they keep their whole state.
    case transfer(to: String)
    /// The selected tasks are acked without a copy.
    case remove
  }

  /// The queue to browse, and what to do with which of its tasks.
  package struct Options {
    private static let contentionPollInterval: Duration = .milliseconds(20)

    package var source: String
    /// Whether the source is a failed queue, whatever its name is.
    package var isFailedQueue: Bool
    package var purpose: Purpose
    /// The tasks that are moved or removed; a look visits the other tasks, too.
    package var filter: TaskFilter = TaskFilter()

    package init(_ purpose: Purpose, from source: String, isFailedQueue: Bool = false) {
      self.purpose = purpose
      self.source = source
      self.isFailedQueue = isFailedQueue
    }

    var target: String? {
      switch purpose {
      case .move(let target, _, _), .transfer(let target): target
      case .look, .remove: nil
      }
    }
    var transformCommand: Command.Options? {
      if case .move(_, _, let command) = purpose { command } else { nil }
    }

    /// Returns how many tasks to visit in a queue that had `readyCount` ready tasks at the start.
    func visitCount(forReadyCount readyCount: Int) -> Int {
      let maxCount: Int? =
        switch purpose {
        case .look(let maxCount): maxCount
        case .move, .transfer, .remove: filter.includesAll ? filter.maxCount : nil
        }
      // The broker may report a ready count of 0 although the queue has tasks.
      return max(1, min(maxCount ?? .max, readyCount))
    }

    /// Whether the selected tasks leave the source.
    var takesTasks: Bool { if case .look = purpose { false } else { true } }

    /// Whether every visited task leaves the source, so that tasks are requeued only if something interferes.
    var takesEveryVisitedTask: Bool { takesTasks && filter.includesAll && transformCommand == nil }

    /// Whether so many tasks may leave the source that the cost of their acks matters.
    var mayTakeManyTasks: Bool {
      let idCount = filter.messageIDs.isEmpty ? Int.max : filter.messageIDs.count
      return takesTasks && min(idCount, filter.maxCount ?? .max) >= ScanChannels.manySingleAcks
    }

    /// How long to wait for another browser that holds the source's tasks without a `ReadingLock`.
    ///
    /// The timeout is short unless the source is a failed queue, because the consumers of other queues are workers.
    var contentionTimeout: Duration { isFailedQueue ? .seconds(5) : .milliseconds(300) }

    /// Returns the status of the source, after waiting until `deadline` at most for other browsers to finish.
    ///
    /// - Throws: `notFound` if the queue does not exist.
    func waitForSourceStatus(on connection: Connection, by deadline: Instant) throws(AMQPError)
      -> Queue.Status
    {
      while let status = try connection.status(ofQueue: source, retryTimeout: connection.options.rpcTimeout) {
        let isUncontended = status.consumerCount == 0 || (status.readyCount > 0 && !isFailedQueue)
        if isUncontended || deadline.hasPassed { return status }
        _ = try connection.nextEvent(within: Self.contentionPollInterval)
      }
      let operation = target == nil ? "get tasks of" : "move from"
      throw AMQPError(
        .notFound, operation: "\(operation) queue '\(source)'", detail: "there is no such queue")
    }

    /// The operation that an error names if a copy cannot be published.
    var operationDescription: String { "move to queue '\(target ?? source)'" }
  }

  /// Why a browser has stopped.
  package enum ExitReason: Equatable, Sendable {
    case complete
    /// The target did not accept the copy of a task.
    case publishFailed(AMQPError)
    /// A signal has stopped the browser, after it had acked or requeued every task.
    case stopped(signal: Int32)
    /// A second signal has stopped the browser, while copies may have been unconfirmed.
    case killed(signal: Int32)
  }

  /// What became of the tasks.
  package struct Summary: Equatable, Sendable {
    /// The number of ready tasks in the source at the start.
    package internal(set) var initialReadyCount: Int
    /// The number of the source's consumers at the start, whose tasks are not visited.
    package internal(set) var otherConsumerCount: Int = 0
    package internal(set) var visitedCount: Int = 0
    /// The number of visited tasks that were parked from another work queue than that of the filter.
    package internal(set) var otherWorkQueueCount: Int = 0
    /// The number of tasks whose copies the target has confirmed, or that were removed.
    package internal(set) var movedCount: Int = 0
    /// The number of tasks whose copies are unconfirmed, and which could be in both queues if the process ended now.
    package internal(set) var unconfirmedCount: Int = 0
    /// The number of tasks that stay in the source because the transform command has failed.
    package internal(set) var transformFailureCount: Int = 0
    /// The number of tasks that `ReplacementPolicy` has had replaced by copies at the tail of the source.
    package internal(set) var replacedCount: Int = 0
    /// Whether the source has kept its order, because all tasks behind a replaced task were replaced, too.
    package internal(set) var keepsOrder: Bool = true
    /// Why tasks that should have been replaced were requeued instead, if that has happened.
    package internal(set) var replacementFailureReason: String?
    /// The number of requeued tasks that are not back in the source, although no consumer was seen that could have them.
    package internal(set) var missingCount: Int = 0
    /// Whether the browser has given up waiting for another reader.
    package internal(set) var hasLockTimedOut: Bool = false
    /// Whether a task of a delay queue was read so often that the default delivery limit may soon end its delay.
    package internal(set) var mayEndDelayEarly: Bool = false

    /// The number of visited tasks that stay in the source.
    package var keptCount: Int { max(0, visitedCount - movedCount - unconfirmedCount - missingCount) }
  }

  package enum Event: Equatable, Sendable {
    /// Another reader has kept the browser waiting for so long that a person would wonder.
    case waitingForLock
    /// An error has ended a look at this number of tasks, of which the lost connection may hold some for a while.
    case lookInterrupted(plannedCount: Int)
    /// The target has confirmed another task, so that this number of the expected total is moved.
    case moved(Int, of: Int)
    /// The transform command has failed for the task with this body, which stays in the source.
    case transformFailed([UInt8], reason: String)
    /// The transform command has written to stderr.
    case output(OutputStream, ArraySlice<UInt8>)
    /// A signal has suspended the transform command, such as SIGTTIN or SIGTTOU when the command uses the terminal.
    case commandStopped(signal: Int32)
    /// A process of the transform command cannot be ended.
    case unstoppable(UnstoppableProcess)
    /// An event of the connection that publishes the copies.
    case outbox(OutboxEvent)
    /// A signal has arrived, and the browser waits for this number of unconfirmed copies.
    case stopping(unconfirmed: Int)
  }
}
