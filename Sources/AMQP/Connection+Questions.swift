internal import CRabbitMQ
package import SystemSupport

package enum Question: Equatable, Sendable {
  /// Declares a queue (`queue.declare`); an existing one must have the same properties, unless it is only looked up.
  case declare(Queue, isPassive: Bool = false)
  /// Removes the waiting tasks of a queue (`queue.purge`), but not the unacknowledged ones.
  case purge(String)
  /// Deletes a queue and its tasks (`queue.delete`), including the unacknowledged ones.
  case delete(String, ifUnused: Bool = false, ifEmpty: Bool = false)
  case bind(String, exchange: String, routingKey: String)

  package static func look(_ name: String) -> Question { .declare(Queue(name: name), isPassive: true) }

  fileprivate var isLook: Bool {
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
  package func ask(_ question: Question) throws(AMQPError) {
    questions.append((question, nil))
    try sendQuestions()
  }

  func sendQuestions() throws(AMQPError) {
    for index in questions.indices where questions[index].channel == nil {
      // The tasks' channel may need another one meanwhile.
      guard !freeChannels.isEmpty,
        index == 0 || freeChannels.count > 2 && questions[...index].allSatisfy(\.question.isLook)
      else {
        return
      }
      var channel = try takeFreeChannel()
      do throws(AMQPError) {
        try send(questions[index].question, on: &channel)
      } catch {
        // A name is too long: nothing was sent.
        freeChannels.insert(channel, at: freeChannels.startIndex)
        questions.remove(at: index)
        throw error
      }
      questions[index].channel = channel
    }
  }

  private func send(_ question: Question, on channel: inout Channel) throws(AMQPError) {
    defer { pool.recycle() }
    let operation = question.operation
    switch question {
    case .declare(let queue, let isPassive):
      var declare = unsafe amqp_queue_declare_t(
        ticket: 0, queue: try pool.shortString(queue.name), passive: isPassive ? 1 : 0,
        durable: queue.isDurable ? 1 : 0, exclusive: queue.isExclusive ? 1 : 0,
        auto_delete: queue.isAutoDelete ? 1 : 0, nowait: 0,
        arguments: pool.table(queue.arguments))
      try unsafe channel.request(AMQP_QUEUE_DECLARE_METHOD, &declare, &writer, operation)
    case .purge(let name):
      var purge = unsafe amqp_queue_purge_t(ticket: 0, queue: try pool.shortString(name), nowait: 0)
      try unsafe channel.request(AMQP_QUEUE_PURGE_METHOD, &purge, &writer, operation)
    case .delete(let name, let ifUnused, let ifEmpty):
      var delete = unsafe amqp_queue_delete_t(
        ticket: 0, queue: try pool.shortString(name), if_unused: ifUnused ? 1 : 0, if_empty: ifEmpty ? 1 : 0,
        nowait: 0)
      try unsafe channel.request(AMQP_QUEUE_DELETE_METHOD, &delete, &writer, operation)
    case .bind(let name, let exchange, let routingKey):
      var bind = unsafe amqp_queue_bind_t(
        ticket: 0, queue: try pool.shortString(name),
        exchange: try pool.shortString(exchange, describedAs: "the exchange's name"),
        routing_key: try pool.shortString(routingKey, describedAs: "the routing key"), nowait: 0,
        arguments: pool.table([:]))
      try unsafe channel.request(AMQP_QUEUE_BIND_METHOD, &bind, &writer, operation)
    }
  }

  func handleAnswer(_ method: amqp_method_t, to index: Int) throws(AMQPError) -> Event? {
    guard var channel = questions[index].channel else { return nil }
    var status = Queue.Status(name: "", waiting: 0, consumers: 0)
    switch unsafe method.id {
    case AMQP_CHANNEL_OPEN_OK_METHOD: return nil
    case AMQP_CHANNEL_CLOSE_METHOD:
      let error = try unsafe handleChannelClose(
        on: channel.number, method: method, operation: questions[index].question.operation)
      return try answered(index, .failure(error))
    case AMQP_QUEUE_DECLARE_OK_METHOD:
      let ok = unsafe method.decoded(as: amqp_queue_declare_ok_t.self)
      status = unsafe Queue.Status(
        name: ok.queue.text, waiting: ok.message_count, consumers: ok.consumer_count)
    case AMQP_QUEUE_PURGE_OK_METHOD:
      status.waiting = unsafe method.decoded(as: amqp_queue_purge_ok_t.self).message_count
    case AMQP_QUEUE_DELETE_OK_METHOD:
      status.waiting = unsafe method.decoded(as: amqp_queue_delete_ok_t.self).message_count
    case AMQP_QUEUE_BIND_OK_METHOD: break
    default: throw unsafe AMQPError.unexpected(method.name)
    }
    channel.heard(owing: -1)
    freeChannels.insert(channel, at: freeChannels.startIndex)
    return try answered(index, .success(status))
  }

  /// Ends a question, and sends those that may follow.
  private func answered(
    _ index: Int, _ answer: Result<Queue.Status, AMQPError>
  ) throws(AMQPError) -> Event {
    let question = questions.remove(at: index).question
    try sendQuestions()
    return .answered(question, answer)
  }

  func overdueAnswer() throws(AMQPError) -> Event? {
    guard let (question, channel) = questions.first, let channel, channel.answerDue.hasPassed else {
      return nil
    }
    let error = timeout(question.operation)
    try close(channel)
    return try answered(0, .failure(error))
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
  package func answer(to question: Question, by deadline: Instant = .never) throws(AMQPError) -> Queue.Status
  {
    let operation = question.operation
    try ask(question)
    do throws(AMQPError) {
      while let event = try nextEvent(by: deadline, operation) {
        switch event {
        case .answered(question, let answer): return try answer.get()
        case .channelClosed(let error, _): throw error
        default: pendingEvents.append(event)
        }
      }
      throw timeout(operation)
    } catch { throw AMQPError(error.kind, operation, error.detail) }
  }

  /// After this time without an answer, it is of interest whether the broker answers at all.
  private static let slowAnswer = Duration.seconds(3)

  /// Looks at queues side by side, until some do not answer although the broker does: their node may be down.
  ///
  /// These are `unavailable`, and hold their channels: use another connection afterwards.
  ///
  /// - Throws: `timedOut` when the broker does not answer.
  package func look(
    at names: [String]
  ) throws(AMQPError) -> [String: Result<Queue.Status, AMQPError>] {
    var (rest, asked, isProbing) = (names[...], Set<String>(), false)
    var answers: [String: Result<Queue.Status, AMQPError>] = [:]
    while true {
      // Each answer moves all questions behind it.
      while asked.count - answers.count < Int(Channel.last), let name = rest.popFirst() {
        if asked.insert(name).inserted { try ask(.look(name)) }
      }
      guard answers.count < asked.count else { return answers }
      let deadline = isProbing ? Instant.never : .after(min(options.rpcTimeout / 2, Self.slowAnswer))
      switch try nextEvent(by: deadline, "inspect the queues") {
      case .answered(.declare(let queue, isPassive: true), let answer) where asked.contains(queue.name):
        if case .failure(let error) = answer, error.kind == .timedOut { throw error }
        (answers[queue.name], isProbing) = (answer, false)
      case nil:
        try requestReceipt()
        isProbing = true
      case .settlementsRead where isProbing:
        for case (.declare(let queue, isPassive: true), .some) in questions {
          let reason = "the queue does not answer; its node may be down"
          answers[queue.name] = .failure(AMQPError(.unavailable, "inspect queue '\(queue.name)'", reason))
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
    ofQueue name: String, patience: Duration = .zero
  ) throws(AMQPError) -> Queue.Status? {
    let end = Instant.after(patience)
    while true {
      let slow = Instant.after(roundTrip + .milliseconds(200))
      do throws(AMQPError) {
        let status = try look(at: [name])[name]?.get()
        if status?.waiting != 0 || status?.consumers != 0 || !slow.hasPassed || end.hasPassed {
          return status
        }
      } catch  where error.kind == .notFound { return nil }
    }
  }
}
