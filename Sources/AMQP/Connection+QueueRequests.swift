internal import CRabbitMQ
package import SystemSupport

package enum QueueRequest: Equatable, Sendable {
  /// Declares a queue (`queue.declare`); an existing one must have the same properties, unless it is only looked up.
  case declare(Queue, isPassive: Bool = false)
  /// Removes the waiting tasks of a queue (`queue.purge`), but not the unacknowledged ones.
  case purge(String)
  /// Deletes a queue and its tasks (`queue.delete`), including the unacknowledged ones.
  case delete(String, ifUnused: Bool = false, ifEmpty: Bool = false)
  case bind(String, exchange: String, routingKey: String)

  package static func declarePassive(_ name: String) -> QueueRequest {
    .declare(Queue(name: name), isPassive: true)
  }

  fileprivate var isPassiveDeclare: Bool {
    if case .declare(_, isPassive: true) = self { true } else { false }
  }

  package var operation: String {
    switch self {
    case .declare(let queue, let isPassive): "\(isPassive ? "inspect" : "declare") queue '\(queue.name)'"
    case .purge(let name): "purge queue '\(name)'"
    case .delete(let name, _, _): "delete queue '\(name)'"
    case .bind(let name, let exchange, _): "bind queue '\(name)' to exchange '\(exchange)'"
    }
  }
}

/// Each question has a channel of its own: the broker refuses one by closing its channel, which ends everything on it.
///
/// Looks are asked side by side, because a status needs dozens; what changes a queue waits for the answers before it, and
/// the next questions for its own. The channel of a question without an answer in time is closed.
extension Connection {
  /// Asks a question without waiting; the answer arrives as `answered`, exactly once, or the connection ends.
  ///
  /// - Throws: `tooLarge` for a name.
  package func send(_ question: QueueRequest) throws(AMQPError) {
    pendingRequests.append((question, nil))
    try sendQueuedRequests()
  }

  func sendQueuedRequests() throws(AMQPError) {
    for index in pendingRequests.indices where pendingRequests[index].channel == nil {
      // The tasks' channel may need another one meanwhile.
      guard !freeChannels.isEmpty,
        index == 0
          || freeChannels.count > 2 && pendingRequests[...index].allSatisfy(\.question.isPassiveDeclare)
      else {
        return
      }
      var channel = try takeFreeChannel()
      do throws(AMQPError) {
        try appendMethod(for: pendingRequests[index].question, on: &channel)
      } catch {
        // A name is too long: nothing was sent.
        freeChannels.insert(channel, at: freeChannels.startIndex)
        pendingRequests.remove(at: index)
        throw error
      }
      pendingRequests[index].channel = channel
    }
  }

  private func appendMethod(for question: QueueRequest, on channel: inout Channel) throws(AMQPError) {
    defer { pool.recycle() }
    let operation = question.operation
    switch question {
    case .declare(let queue, let isPassive):
      var declare = unsafe amqp_queue_declare_t(
        ticket: 0, queue: try pool.shortString(queue.name), passive: isPassive ? 1 : 0,
        durable: queue.isDurable ? 1 : 0, exclusive: queue.isExclusive ? 1 : 0,
        auto_delete: queue.isAutoDelete ? 1 : 0, nowait: 0,
        arguments: pool.table(queue.arguments))
      try unsafe channel.sendRequest(
        AMQP_QUEUE_DECLARE_METHOD, method: &declare, using: &writer, operation: operation)
    case .purge(let name):
      var purge = unsafe amqp_queue_purge_t(ticket: 0, queue: try pool.shortString(name), nowait: 0)
      try unsafe channel.sendRequest(
        AMQP_QUEUE_PURGE_METHOD, method: &purge, using: &writer, operation: operation)
    case .delete(let name, let ifUnused, let ifEmpty):
      var delete = unsafe amqp_queue_delete_t(
        ticket: 0, queue: try pool.shortString(name), if_unused: ifUnused ? 1 : 0, if_empty: ifEmpty ? 1 : 0,
        nowait: 0)
      try unsafe channel.sendRequest(
        AMQP_QUEUE_DELETE_METHOD, method: &delete, using: &writer, operation: operation)
    case .bind(let name, let exchange, let routingKey):
      var bind = unsafe amqp_queue_bind_t(
        ticket: 0, queue: try pool.shortString(name),
        exchange: try pool.shortString(exchange, describedAs: "the exchange's name"),
        routing_key: try pool.shortString(routingKey, describedAs: "the routing key"), nowait: 0,
        arguments: pool.table([:]))
      try unsafe channel.sendRequest(
        AMQP_QUEUE_BIND_METHOD, method: &bind, using: &writer, operation: operation)
    }
  }

  func handleResponse(_ method: amqp_method_t, toRequestAt index: Int) throws(AMQPError) -> Event? {
    guard var channel = pendingRequests[index].channel else { return nil }
    var status = Queue.Status(name: "", readyCount: 0, consumerCount: 0)
    switch unsafe method.id {
    case AMQP_CHANNEL_OPEN_OK_METHOD: return nil
    case AMQP_CHANNEL_CLOSE_METHOD:
      let error = try unsafe handleChannelClose(
        on: channel.number, method: method, operation: pendingRequests[index].question.operation)
      return try completeRequest(at: index, with: .failure(error))
    case AMQP_QUEUE_DECLARE_OK_METHOD:
      let ok = unsafe method.decoded(as: amqp_queue_declare_ok_t.self)
      status = unsafe Queue.Status(
        name: ok.queue.text, readyCount: ok.message_count, consumerCount: ok.consumer_count)
    case AMQP_QUEUE_PURGE_OK_METHOD:
      status.readyCount = unsafe method.decoded(as: amqp_queue_purge_ok_t.self).message_count
    case AMQP_QUEUE_DELETE_OK_METHOD:
      status.readyCount = unsafe method.decoded(as: amqp_queue_delete_ok_t.self).message_count
    case AMQP_QUEUE_BIND_OK_METHOD: break
    default: throw unsafe AMQPError.unexpected(method.name)
    }
    channel.resetResponseDeadline(pendingDelta: -1)
    freeChannels.insert(channel, at: freeChannels.startIndex)
    return try completeRequest(at: index, with: .success(status))
  }

  /// Ends a question, and sends those that may follow.
  private func completeRequest(
    at index: Int, with answer: Result<Queue.Status, AMQPError>
  ) throws(AMQPError) -> Event {
    let question = pendingRequests.remove(at: index).question
    try sendQueuedRequests()
    return .queueResponse(question, answer)
  }

  func failOverdueRequest() throws(AMQPError) -> Event? {
    guard let (question, channel) = pendingRequests.first, let channel, channel.responseDeadline.hasPassed
    else {
      return nil
    }
    let error = timeoutError(operation: question.operation)
    try close(channel)
    return try completeRequest(at: 0, with: .failure(error))
  }

  func close(_ channel: Channel) throws(AMQPError) {
    var close = unsafe amqp_channel_close_t()
    unsafe close.reply_code = UInt16(AMQP_REPLY_SUCCESS)
    try unsafe writer.appendMethod(AMQP_CHANNEL_CLOSE_METHOD, on: channel.number, fields: &close)
  }

  /// Asks a question, and waits for the answer; other events are kept for `nextEvent(within:)`, in their order.
  ///
  /// - Returns: the state of the queue, or the number of its tasks.
  /// - Throws: why the broker refuses it, or has closed the tasks' channel; `interrupted`, or `timedOut` after
  ///   `deadline`: the connection cannot be used then.
  @discardableResult
  package func perform(_ question: QueueRequest, by deadline: Instant = .never) throws(AMQPError)
    -> Queue.Status
  {
    let operation = question.operation
    try send(question)
    do throws(AMQPError) {
      while let event = try nextEvent(by: deadline, operation: operation) {
        switch event {
        case .queueResponse(question, let answer): return try answer.get()
        case .channelClosed(let error, _): throw error
        default: pendingEvents.append(event)
        }
      }
      throw timeoutError(operation: operation)
    } catch { throw AMQPError(error.kind, operation: operation, detail: error.detail) }
  }

  /// After this time without an answer, it is of interest whether the broker answers at all.
  private static let slowResponseThreshold = Duration.seconds(3)

  /// Looks at queues side by side, until some do not answer although the broker does: their node may be down.
  ///
  /// These are `unavailable`, and hold their channels: use another connection afterwards.
  ///
  /// - Throws: `timedOut` when the broker does not answer.
  package func declarePassive(
    queues names: [String]
  ) throws(AMQPError) -> [String: Result<Queue.Status, AMQPError>] {
    var (rest, asked, isProbing) = (names[...], Set<String>(), false)
    var answers: [String: Result<Queue.Status, AMQPError>] = [:]
    while true {
      // Each answer moves all questions behind it.
      while asked.count - answers.count < Int(Channel.maxNumber), let name = rest.popFirst() {
        if asked.insert(name).inserted { try send(.declarePassive(name)) }
      }
      guard answers.count < asked.count else { return answers }
      let deadline =
        isProbing ? Instant.never : .after(min(options.rpcTimeout / 2, Self.slowResponseThreshold))
      switch try nextEvent(by: deadline, operation: "inspect the queues") {
      case .queueResponse(.declare(let queue, isPassive: true), let answer) where asked.contains(queue.name):
        if case .failure(let error) = answer, error.kind == .timedOut { throw error }
        (answers[queue.name], isProbing) = (answer, false)
      case nil:
        try sendBarrier()
        isProbing = true
      case .barrierReached where isProbing:
        for case (.declare(let queue, isPassive: true), .some) in pendingRequests {
          let reason = "the queue does not answer; its node may be down"
          answers[queue.name] = .failure(
            AMQPError(.unavailable, operation: "inspect queue '\(queue.name)'", detail: reason))
        }
        return answers
      case let event?: pendingEvents.append(event)
      }
    }
  }

  /// The state of a queue; nil when there is no such queue.
  ///
  /// A quorum queue whose leader does not answer within 250 ms is reported to have no tasks: it is looked up again, as long
  /// as `patience` lasts.
  ///
  /// - Throws: `unavailable` when only the queue does not answer.
  package func status(
    ofQueue name: String, retryTimeout patience: Duration = .zero
  ) throws(AMQPError) -> Queue.Status? {
    let end = Instant.after(patience)
    while true {
      let slow = Instant.after(roundTripTime + .milliseconds(200))
      do throws(AMQPError) {
        let status = try declarePassive(queues: [name])[name]?.get()
        if status?.readyCount != 0 || status?.consumerCount != 0 || !slow.hasPassed || end.hasPassed {
          return status
        }
      } catch  where error.kind == .notFound { return nil }
    }
  }
}
