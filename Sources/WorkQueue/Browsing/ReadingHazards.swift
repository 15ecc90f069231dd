internal import AMQP

/// The properties of a queue by which a reading would lose its tasks, as far as `QueueLifetimeProbe` can learn them.
struct ReadingHazards {
  /// The delivery limit from which a queue that refuses copies is read, because a warning then precedes any loss.
  private static let minLimitWithoutCopies: Int = 5

  /// Whether the broker may delete the queue when the first consumer of a `QueueScan` ends.
  private(set) var isDeletedAfterConsumer: Bool = false
  /// How many requeues a task survives, if the queue has a limit that counts the requeues of a reading.
  private(set) var deliveryLimit: Int?
  /// Why no task of the queue may be requeued, if that is so.
  private(set) var refusalDetail: String?

  /// Probes a queue, unless the answer cannot matter or the queue is a retry, delay or failed queue of workq.
  init(of name: String, status: Queue.Status, on connection: Connection) throws(AMQPError) {
    let version = connection.brokerVersion
    let countsRequeues = version?.countsEveryRequeue == true
    guard !RelatedQueueNames.isRelatedQueue(name), countsRequeues || status.consumerCount == 0 else { return }
    let queue: Queue
    do throws(AMQPError) {
      queue = try QueueLifetimeProbe.learnDeclaration(
        of: name, includingArguments: countsRequeues, on: connection
      ).queue
    } catch {
      // The name hides the properties. A reading can allow for auto-delete, but not for an unknown delivery limit, because
      // even a move requeues the tasks that its target refuses.
      guard connection.survivedUnencodableReply(error), !countsRequeues else { throw error }
      isDeletedAfterConsumer = true
      return
    }
    // The broker refuses every declare of a name that it has generated. Only classic queues have such names.
    let mayBeAutoDelete = queue.isAutoDelete || name.hasPrefix("amq.")
    isDeletedAfterConsumer = mayBeAutoDelete && status.consumerCount == 0

    guard let limit = queue.arguments["x-delivery-limit"]?.integer.map({ Int(clamping: $0) }) else { return }
    // A negative limit is none from RabbitMQ 4.0 on, and acts like 0 before (`HarmlessReadingTests`).
    guard limit >= 0 || version?.hasDefaultDeliveryLimit == false else { return }
    deliveryLimit = max(0, limit)
    guard status.readyCount > 0 else { return }
    let isFull = status.readyCount >= (queue.arguments["x-max-length"]?.integer ?? .max)
    if limit <= 0 {
      refusalDetail = "its delivery limit of \(limit) drops each task that is read"
    } else if limit < Self.minLimitWithoutCopies, isFull, queue.refusesWhenFull {
      refusalDetail = "its delivery limit of \(limit) counts each reading, and it is too full for copies"
    }
  }
}
