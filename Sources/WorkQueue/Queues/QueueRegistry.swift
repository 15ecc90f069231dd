package import AMQP
internal import SystemSupport

/// Reads the list of the queues that have had failed tasks: AMQP cannot list queues, and people do not know all names.
///
/// It is a stream, with a record for each waiting or failed queue that workers have used. So reading takes nothing out, policies
/// leave it alone, and it outlives a node. It has a connection of its own, since a stream without a majority never answers.
package final class QueueRegistry {
  package static let streamName = "workq.queues"
  static let streamDeclaration = Queue(name: streamName, arguments: ["x-queue-type": .text("stream")])
  /// After this time without a record there is none, or the broker does not answer.
  private static let idleTimeout = Duration.seconds(1)

  /// A waiting or failed queue of a work queue; without a name, all earlier records of that are void.
  struct Record: Hashable {
    let workQueue: String
    let relatedQueue: String?

    var message: Message {
      Message(
        body: JSONValue(omittingNil: ["queue": workQueue, "name": relatedQueue]).encodedBytes,
        properties: Message.Properties(deliveryMode: .persistent))
    }
  }

  let connection: Connection
  /// By work queue, the names of its waiting and failed queues.
  private(set) var relatedQueuesByWorkQueue: [String: Set<String>] = [:]
  private(set) var isComplete = false
  private var (isConsuming, hasRecords) = (false, false)
  private(set) var idleDeadline: Instant

  /// Begins to read it.
  init(at address: Address, options: Connection.Options) throws(AMQPError) {
    connection = try Connection(to: address, options: options)
    idleDeadline = .after(options.connectTimeout)
  }

  /// By work queue, the names of its waiting and failed queues; none when there is no list yet.
  package static func read(
    at address: Address, options: Connection.Options
  ) throws(AMQPError) -> [String: Set<String>] {
    let list = try QueueRegistry(at: address, options: options)
    do throws(AMQPError) {
      while !list.isComplete {
        try list.handle(list.connection.nextEvent(within: list.idleDeadline.remaining ?? .zero))
      }
    } catch {
      // A node has no copy for a moment after another one has died, or if it has joined the cluster later.
      let kind = error.kind == .preconditionFailed ? .unavailable : error.kind
      guard kind == .notFound else {
        throw AMQPError(kind, operation: "read queue '\(streamName)'", detail: error.detail)
      }
    }
    list.connection.close()
    return list.relatedQueuesByWorkQueue
  }

  /// Takes an event of the connection; nil when there is none.
  func handle(_ event: Event?) throws(AMQPError) {
    switch event {
    case .opened:
      try connection.consume(
        queue: Self.streamName, consumerTag: "", prefetch: .max, manualAck: true,
        arguments: ["x-stream-offset": .text("first")])
    case .consumeOK: isConsuming = true
    case .delivered(let record):
      // The answer to this comes behind the last record; the broker's count would be seconds old.
      if !hasRecords { try connection.sendBarrier() }
      hasRecords = true
      applyRecord(record.message.body)
      connection.settle(record.tag, as: .ack)
    case .barrierReached: isComplete = true
    case .channelClosed(let error, _): throw error
    case nil where idleDeadline.hasPassed:
      guard isConsuming, !hasRecords else {
        throw connection.timeoutError(operation: "read queue '\(Self.streamName)'")
      }
      isComplete = true
    default: return
    }
    idleDeadline = .after(Self.idleTimeout)
  }

  private func applyRecord(_ record: [UInt8]) {
    // Anybody who may publish can write to it.
    guard case .object(let values) = try? JSONParser.parse(record), case .text(let queue) = values["queue"],
      (1...255).contains(queue.utf8.count)
    else { return }
    if case .text(let name) = values["name"] {
      relatedQueuesByWorkQueue[queue, default: []].insert(name)
    } else {
      relatedQueuesByWorkQueue[queue] = nil
    }
  }
}
