internal import AMQP
internal import SystemSupport

/// Publishes completions to the queues of `publish --wait`, and says how long to wait for their confirms.
///
/// 1. The completions of one turn for one queue travel in one message, because a message costs the broker as much as a
///    task.
/// 2. A queue that has not confirmed a message within `maxConfirmWait` is stalled. Until it confirms that message, its
///    completions are collected, and nobody should wait for them.
/// 3. A queue that is gone, usually after Ctrl-C has ended its publisher, gets no completions for a while.
/// 4. The outbox has a connection of its own. RabbitMQ stops reading that connection during an alarm, and acks must get
///    through.
final class CompletionOutbox {
  /// The completions that travel in one message.
  final class Batch {
    fileprivate let queue: String
    /// When the batch's queue counts as stalled, unless the broker has confirmed the batch.
    fileprivate let stallTime: Instant
    fileprivate var lines: [UInt8] = []
    fileprivate var isSent: Bool = false
    /// Whether the broker has confirmed the batch, or the outbox has given the batch up.
    fileprivate var hasResult: Bool = false

    fileprivate init(queue: String, stallTime: Instant) {
      self.queue = queue
      self.stallTime = stallTime
    }
  }

  private final class BatchPublish: PendingPublish {
    let batch: Batch

    init(_ batch: Batch) {
      self.batch = batch
      let message = Message(body: batch.lines, properties: Message.Properties(deliveryMode: .persistent))
      super.init(Envelope(message, routingKey: batch.queue))
    }
  }

  static let maxConfirmWait: Duration = .seconds(1)
  /// The size from which a batch takes no more completions, which is far below any broker's limit for a message.
  private static let maxBatchSize: Int = 64 << 10
  /// How long a completion queue that accepts nothing is retried.
  private static let retryTimeout: Duration = .seconds(600)
  /// How long a queue gets no completions after it was found missing or was given up.
  ///
  /// The time is limited, because a publisher declares its queue again if the queue has vanished.
  private static let abandonDuration: Duration = .seconds(60)

  /// Gets each error that ends the connection or an attempt to connect, and so delays completions.
  var reportFailure: (AMQPError) -> Void = { _ in }
  private let currentTime: () -> Instant
  private var outbox: Outbox<BatchPublish>
  /// Whether a completion was ever added; until then, the owner's loop need not look at the outbox.
  private(set) var isInUse: Bool = false
  /// The batches without a result, oldest first, by the name of their queue; no list is empty.
  private var pendingBatches: [String: [Batch]] = [:]
  private var abandonedUntil: [String: Instant] = [:]

  /// Creates an outbox for the brokers and the connection of `options`; it connects when it has something to send.
  init(_ options: OutboxOptions, currentTime: @escaping () -> Instant = { .now }) {
    var options = options
    options.connectionOptions.name += " notices"
    options.operation = "report how tasks have ended"
    options.isRepublishing = true
    options.retryTimeout = Self.retryTimeout
    // The broker may also return a message for a classic queue whose node is down. Only a passive declare tells that
    // apart from a queue that is gone (`ClusterTests`).
    options.missingQueuePolicy = .resendIfExists
    self.currentTime = currentTime
    outbox = Outbox(options) { _ in }
    // The limit is for a queue: an unreachable broker is retried for ever.
    outbox.setReconnectTimeout(nil)
  }

  // MARK: State

  var connection: Connection? { isInUse ? outbox.connection : nil }
  /// Whether any completion is still unsent or unconfirmed.
  var hasPendingCompletions: Bool { isInUse && !pendingBatches.isEmpty }
  /// The latest time for the next calls of `readConfirms()` and `send()`.
  var nextDeadline: Instant {
    guard isInUse else { return .never }
    return outbox.pendingCount == 0 ? connection?.nextDeadline ?? .never : outbox.nextDeadline
  }

  /// Returns until when the confirm of a batch is worth waiting for, which is `past` once the batch has a result.
  func confirmDeadline(of batch: Batch) -> Instant {
    guard !batch.hasResult, !outbox.isBlocked else { return .past }
    return pendingBatches[batch.queue]?.first?.stallTime ?? .past
  }

  // MARK: Publishing

  /// Adds completions, which the next `send()` publishes.
  ///
  /// - Returns: The batch that has the completions, or nil if they are dropped because nobody waits for them.
  @discardableResult
  func add(_ completions: [Completion], to queue: String) -> Batch? {
    // The queue's name comes from a task. Somebody who may publish tasks must not make workq write to any queue.
    guard RelatedQueueNames.isRandomName(queue) else { return nil }
    if let time = abandonedUntil[queue], currentTime() < time { return nil }
    isInUse = true
    let batch = openBatch(for: queue)
    for completion in completions { batch.lines += completion.encodedLines.utf8 }
    return batch
  }

  /// Returns the unsent batch that takes the next completion for a queue, and begins a new batch if there is none.
  private func openBatch(for queue: String) -> Batch {
    if let last = pendingBatches[queue]?.last, !last.isSent, last.lines.count < Self.maxBatchSize {
      return last
    }
    let batch = Batch(queue: queue, stallTime: currentTime() + Self.maxConfirmWait)
    pendingBatches[queue, default: []].append(batch)
    return batch
  }

  /// Publishes the unsent batches of all queues that are not stalled, without blocking.
  func send() {
    guard hasPendingCompletions else { return }
    for batches in pendingBatches.values {
      let isStalled = batches[0].isSent && batches[0].stallTime <= currentTime()
      guard !isStalled else { continue }
      for batch in batches where !batch.isSent {
        batch.isSent = true
        outbox.add(BatchPublish(batch))
      }
    }
    do throws(AMQPError) {
      try outbox.flush()
      connection?.flush()
    } catch {
      handleDisconnect(error)
    }
  }

  /// Handles what the broker has sent, without blocking.
  func readConfirms() {
    guard hasPendingCompletions || connection != nil else { return }
    do throws(AMQPError) {
      while let (publish, error) = try outbox.nextResult() { handleResult(of: publish, error: error) }
    } catch {
      handleDisconnect(error)
    }
  }

  private func handleDisconnect(_ error: AMQPError) {
    _ = outbox.handleDisconnect(error)
    if hasPendingCompletions { reportFailure(error) }
  }

  /// Closes the connection if no completion was added for a while.
  func disconnectIfIdle(timer: LoopTimer) {
    if pendingBatches.isEmpty { outbox.disconnectIfIdle(timer: timer) }
  }

  private func handleResult(of publish: BatchPublish, error: AMQPError?) {
    if let error, error.isTransient, outbox.scheduleRetry(of: publish, after: error) != nil { return }
    let queue = publish.batch.queue
    publish.batch.hasResult = true
    if error != nil {
      abandon(queue)
      // The outbox keeps the state of a destination that is in back-off, and each wait has a queue of its own.
      publish.destinationState.resetBackoff()
    }
    let remainingBatches = pendingBatches[queue]?.filter { !$0.hasResult } ?? []
    pendingBatches[queue] = remainingBatches.isEmpty ? nil : remainingBatches
  }

  /// Drops the unsent completions for a queue, and the completions that follow within `abandonDuration`.
  private func abandon(_ queue: String) {
    let now = currentTime()
    abandonedUntil = abandonedUntil.filter { now < $0.value }
    abandonedUntil[queue] = now + Self.abandonDuration
    for batch in pendingBatches[queue] ?? [] where !batch.isSent { batch.hasResult = true }
  }

  /// Sends all completions, waits up to `timeout` for their confirms, and disconnects.
  func finish(within timeout: Duration) {
    let deadline = Instant.after(timeout)
    while true {
      readConfirms()
      send()
      guard hasPendingCompletions, !deadline.hasPassed else { break }
      var loop = EventLoop()
      loop.watch(connection)
      loop.wait(until: min(deadline, nextDeadline))
    }
    outbox.disconnect()
  }
}
