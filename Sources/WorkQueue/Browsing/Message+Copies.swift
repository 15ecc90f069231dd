package import AMQP

extension Message {
  /// Returns the copy of a task that is published when the task is moved to another queue.
  ///
  /// Unless `keepingAttempts` is set, the copy has no headers about earlier attempts. The user ID is removed, because
  /// the broker accepts only the ID of the user who publishes.
  package func copyForMove(keepingAttempts: Bool) -> Message {
    var copy = self
    copy.properties.userID = nil
    copy.properties.headers?.entries.removeAll { entry in
      TaskHeaders.isBrokerHeader(entry.name) || TaskHeaders.isRoutingHeader(entry.name)
        || entry.name == TaskHeaders.isParked || (!keepingAttempts && TaskHeaders.isFailureHeader(entry.name))
    }
    // If another program has rejected the task, only `x-death`, which the copy lacks, has the original exchange and
    // routing key.
    var headers = copy.properties.headers ?? FieldTable()
    if let firstDeath = DeathRecord.all(in: properties.headers).last,
      !DelayQueue.isDelayQueueName(firstDeath.queue), !firstDeath.wasPublishedDirectlyToQueue,
      headers[TaskHeaders.exchange] == nil
    {
      headers[TaskHeaders.exchange] = .text(firstDeath.exchange)
      headers[TaskHeaders.routingKey] = .text(firstDeath.routingKey)
    }
    copy.properties.headers = headers.entries.isEmpty ? nil : headers
    return copy
  }

  /// Records the queue, the reason and the time of a dead-lettered task in workq's own headers, unless it has these.
  ///
  /// A task that is published again loses the `x-death` of its `originalHeaders`.
  package mutating func recordLastDeath(in originalHeaders: FieldTable?) {
    guard let lastDeath = DeathRecord.all(in: originalHeaders).first, !lastDeath.isEndOfDelay else { return }
    var headers = properties.headers ?? FieldTable()
    headers[TaskHeaders.queue] = headers[TaskHeaders.queue] ?? .text(lastDeath.queue)
    headers[TaskHeaders.reason] = headers[TaskHeaders.reason] ?? .text(lastDeath.explanation)
    headers[TaskHeaders.lastFailure] =
      headers[TaskHeaders.lastFailure] ?? lastDeath.firstTime.map { .timestamp($0) }
    properties.headers = headers
  }
}

extension Delivery {
  /// This delivery without the property `expiration`, which a task loses when its delay queue dead-letters it.
  var withoutExpiration: Delivery {
    var message = message
    message.properties.expiration = nil
    return Delivery(
      tag: tag, isRedelivered: isRedelivered, exchange: exchange, routingKey: routingKey, message: message)
  }

  /// Returns the copy for a queue that takes the place of `queue`, which also keeps why and where the task has failed.
  func copyForTransfer(from queue: String) -> Message {
    let originalHeaders: FieldTable? = message.properties.headers
    var copy: Message = message.copyForMove(keepingAttempts: true)
    copy.recordLastDeath(in: originalHeaders)
    var headers: FieldTable = copy.properties.headers ?? FieldTable()
    headers[TaskHeaders.isParked] = originalHeaders?[TaskHeaders.isParked]
    // The exchange of a dead-lettered task is that of its last hop, and `copyForMove` has recorded the first.
    let wasRouted: Bool = !exchange.isEmpty || routingKey != queue
    if wasRouted, DeathRecord.all(in: originalHeaders).isEmpty {
      headers[TaskHeaders.exchange] = .text(origin.exchange)
      headers[TaskHeaders.routingKey] = .text(origin.routingKey)
    }
    copy.properties.headers = headers.entries.isEmpty ? nil : headers
    return copy
  }

  /// Returns the copy that replaces a task at the tail of the task's own queue.
  func copy(forTailOf queue: String) -> Message {
    var copy = replacement(in: queue, starts: history.recordedStarts)
    copy.recordLastDeath(in: message.properties.headers)
    return copy
  }
}
