internal import AMQP

/// One message in the stream of the `QueueRegistry`.
///
/// The stream keeps the records of all releases, so their keys must not change. An object with the key `queue` is a queue
/// with failures if the object also has `name`, and otherwise a removal. So each other kind of record has a key of its own.
enum RegistryRecord: Hashable {
  /// This work queue exists.
  case workQueue(String)
  /// The work queue uses this retry queue or failed queue.
  case relatedQueue(String, workQueue: String)
  /// This queue for `publish --delay` was created.
  case delayQueue(DelayQueue)
  /// `QUEUE.failed` was created by its name.
  ///
  /// `relatedQueue` would list the work queue, and would subject it to `status --min-consumers` as a queue with failures.
  case createdFailedQueue(workQueue: String)
  /// All earlier records of the work queue are void, except those of `delayQueue`, whose tasks may still be waiting.
  case removal(workQueue: String)

  /// Decodes a record, or returns nil for any other message, because anybody who may publish can write to the stream.
  init?(body: [UInt8]) {
    guard case .object(let values) = try? JSONParser.parse(body) else { return nil }
    switch (values["queue"], values["name"], values["work_queue"], values["failed_queue_of"]) {
    case (.text(let workQueue), .text(let name), _, _): self = .relatedQueue(name, workQueue: workQueue)
    case (.text(let workQueue), _, _, _): self = .removal(workQueue: workQueue)
    case (_, _, .text(let workQueue), _): self = .workQueue(workQueue)
    case (_, _, _, .text(let workQueue)): self = .createdFailedQueue(workQueue: workQueue)
    default:
      guard case .text(let name) = values["delay_queue"], name.utf8.count <= ShortString.maxLength,
        let queue = DelayQueue(name: name), queue.purpose == .delay
      else { return nil }
      self = .delayQueue(queue)
    }
    guard (1...ShortString.maxLength).contains(workQueue.utf8.count) else { return nil }
  }

  /// The work queue that the record is about.
  var workQueue: String {
    switch self {
    case .workQueue(let workQueue), .relatedQueue(_, let workQueue), .removal(let workQueue): workQueue
    case .createdFailedQueue(let workQueue): workQueue
    case .delayQueue(let queue): queue.workQueue
    }
  }

  var message: Message {
    let object: JSONValue =
      switch self {
      case .workQueue: JSONValue(omittingNil: ["work_queue": workQueue])
      case .relatedQueue(let name, _): JSONValue(omittingNil: ["queue": workQueue, "name": name])
      case .delayQueue(let queue): JSONValue(omittingNil: ["delay_queue": queue.name])
      case .createdFailedQueue: JSONValue(omittingNil: ["failed_queue_of": workQueue])
      case .removal: JSONValue(omittingNil: ["queue": workQueue])
      }
    return Message(body: object.encodedBytes, properties: Message.Properties(deliveryMode: .persistent))
  }
}
