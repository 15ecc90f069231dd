internal import CRabbitMQ
package import SystemSupport

/// Sends queue requests, and matches the broker's responses to them.
///
/// 1. Each request has a channel of its own, because the broker refuses a request by closing its channel, which ends
///    everything else on that channel.
/// 2. Passive declares are sent concurrently, because `workq status` needs dozens of them. A request that changes a
///    queue waits for the responses to all earlier requests, and later requests wait for its response.
/// 3. If a response does not arrive in time, the request's channel is closed.
/// 4. A request that is refused because the queue's node is down is sent once more. RabbitMQ looks for a queue in two
///    tables, and gives that reason, too, if another client creates the queue between the two lookups
///    (`rabbit_amqqueue:not_found_or_absent_dirty`).
extension Connection {
  /// A queue request that has no response yet.
  struct PendingRequest {
    let request: QueueRequest
    /// The channel on which the request was sent, or nil while the request waits to be sent.
    var channel: Channel?
    var sendTime: Instant = .past
    var isSecondTry: Bool = false
    /// The `queue.declare-ok` of a `declarePassiveUnlessLocked`, while its last `queue.delete-ok` is outstanding.
    var declaredStatus: Queue.Status?
  }

  /// Sends a request without waiting for its response.
  ///
  /// The response arrives exactly once as `Event.queueResponse`, unless the connection ends first.
  ///
  /// - Throws: `tooLarge` if a name is too long.
  package func send(_ request: QueueRequest) throws(AMQPError) {
    pendingRequests.append(PendingRequest(request: request, channel: nil))
    try sendQueuedRequests()
  }

  /// Sends the requests that wait to be sent, in order, until one of them must wait longer.
  func sendQueuedRequests() throws(AMQPError) {
    for index in pendingRequests.indices where pendingRequests[index].channel == nil {
      guard canSendRequest(at: index) else { return }
      var channel = try takeFreeChannel(preferring: .open)
      do throws(AMQPError) {
        try appendMethod(for: pendingRequests[index].request, on: &channel)
      } catch {
        // A name is too long. The request was not sent, so the channel can be used again.
        freeChannels.insert(channel, at: freeChannels.startIndex)
        pendingRequests.remove(at: index)
        throw error
      }
      pendingRequests[index].channel = channel
      pendingRequests[index].sendTime = .now
    }
  }

  private func canSendRequest(at index: Int) -> Bool {
    if index == 0 { return hasFreeChannel }
    return hasSpareChannel && pendingRequests[...index].allSatisfy(\.request.isPassiveDeclare)
  }

  private func appendMethod(for request: QueueRequest, on channel: inout Channel) throws(AMQPError) {
    defer { pool.recycle() }
    func sendRequest(_ id: amqp_method_number_t, method: UnsafeMutableRawPointer) throws(AMQPError) {
      try unsafe channel.sendRequest(id, method: method, using: &writer, operation: request.operation)
    }
    switch request {
    case .declare(let queue, let isPassive):
      var declare = try unsafe declareMethod(for: queue, isPassive: isPassive)
      try unsafe sendRequest(AMQP_QUEUE_DECLARE_METHOD, method: &declare)
    case .declarePassiveUnlessLocked(let name, let lock):
      var test = unsafe amqp_queue_delete_t(
        ticket: 0, queue: try pool.shortString(lock), if_unused: 0, if_empty: 0, nowait: 1)
      var inspect = try unsafe declareMethod(for: Queue(name: name), isPassive: true)
      try channel.open(using: &writer)
      try unsafe writer.appendMethod(AMQP_QUEUE_DELETE_METHOD, on: channel.number, fields: &test)
      try unsafe writer.appendMethod(AMQP_QUEUE_DECLARE_METHOD, on: channel.number, fields: &inspect)
      unsafe test.nowait = 0
      try unsafe sendRequest(AMQP_QUEUE_DELETE_METHOD, method: &test)
    case .purge(let name):
      var purge = unsafe amqp_queue_purge_t(ticket: 0, queue: try pool.shortString(name), nowait: 0)
      try unsafe sendRequest(AMQP_QUEUE_PURGE_METHOD, method: &purge)
    case .delete(let name, let ifUnused, let ifEmpty):
      var delete = unsafe amqp_queue_delete_t(
        ticket: 0, queue: try pool.shortString(name), if_unused: ifUnused ? 1 : 0, if_empty: ifEmpty ? 1 : 0,
        nowait: 0)
      try unsafe sendRequest(AMQP_QUEUE_DELETE_METHOD, method: &delete)
    case .bind(let name, let exchange, let routingKey):
      var bind = unsafe amqp_queue_bind_t(
        ticket: 0, queue: try pool.shortString(name),
        exchange: try pool.shortString(exchange, describedAs: "the exchange's name"),
        routing_key: try pool.shortString(routingKey, describedAs: "the routing key"), nowait: 0,
        arguments: pool.table([:]))
      try unsafe sendRequest(AMQP_QUEUE_BIND_METHOD, method: &bind)
    }
  }

  /// Returns the fields of `queue.declare`, which are valid until `pool` is recycled.
  private func declareMethod(for queue: Queue, isPassive: Bool) throws(AMQPError) -> amqp_queue_declare_t {
    unsafe amqp_queue_declare_t(
      ticket: 0, queue: try pool.shortString(queue.name), passive: isPassive ? 1 : 0,
      durable: queue.isDurable ? 1 : 0, exclusive: queue.isExclusive ? 1 : 0,
      auto_delete: queue.isAutoDelete ? 1 : 0, nowait: 0, arguments: pool.table(queue.arguments))
  }

  /// Handles a method on the channel of a pending request, and returns the response if the method is one.
  func handleResponse(_ method: amqp_method_t, toRequestAt index: Int) throws(AMQPError) -> Event? {
    guard var channel = pendingRequests[index].channel else { return nil }
    var status = Queue.Status(name: "", readyCount: 0, consumerCount: 0)
    switch unsafe method.id {
    case AMQP_CHANNEL_OPEN_OK_METHOD: return nil
    case AMQP_CHANNEL_CLOSE_METHOD:
      let request: QueueRequest = pendingRequests[index].request
      let error = try unsafe handleChannelClose(
        on: channel.number, method: method, operation: request.operation)
      if error.blamesHomeNode, !pendingRequests[index].isSecondTry {
        pendingRequests[index] = PendingRequest(request: request, channel: nil, isSecondTry: true)
        try sendQueuedRequests()
        return nil
      }
      return try completeRequest(at: index, with: .failure(error))
    case AMQP_QUEUE_DECLARE_OK_METHOD:
      let ok = unsafe method.decoded(as: amqp_queue_declare_ok_t.self)
      status = unsafe Queue.Status(
        name: ok.queue.text, readyCount: ok.message_count, consumerCount: ok.consumer_count)
      let isLate = (pendingRequests[index].sendTime + roundTripTime + Self.leaderTimeoutThreshold).hasPassed
      status.mayBeFalselyEmpty = isLate && status.readyCount == 0 && status.consumerCount == 0
      if case .declarePassiveUnlessLocked = pendingRequests[index].request {
        pendingRequests[index].declaredStatus = status
        return nil
      }
    case AMQP_QUEUE_PURGE_OK_METHOD:
      status.readyCount = unsafe method.decoded(as: amqp_queue_purge_ok_t.self).message_count
    case AMQP_QUEUE_DELETE_OK_METHOD:
      status.readyCount = unsafe method.decoded(as: amqp_queue_delete_ok_t.self).message_count
    case AMQP_QUEUE_BIND_OK_METHOD: break
    default: throw unsafe AMQPError.unexpected(method.name)
    }
    channel.recordResponse()
    freeChannels.insert(channel, at: freeChannels.startIndex)
    return try completeRequest(at: index, with: .success(pendingRequests[index].declaredStatus ?? status))
  }

  /// Removes a pending request, sends the requests that have waited for it, and returns the event for its response.
  private func completeRequest(at index: Int, with response: QueueResponse) throws(AMQPError) -> Event {
    let completed = pendingRequests.remove(at: index)
    try sendQueuedRequests()
    return .queueResponse(completed.request, response)
  }

  /// Fails the oldest request with `timedOut` and closes its channel, if its response is overdue.
  func failOverdueRequest() throws(AMQPError) -> Event? {
    guard let oldest = pendingRequests.first, let channel = oldest.channel else { return nil }
    guard channel.responseDeadline.hasPassed else { return nil }
    let error = timeoutError(operation: oldest.request.operation)
    try close(channel)
    return try completeRequest(at: 0, with: .failure(error))
  }

  /// Sends `channel.close`; the channel's number becomes free when `channel.close-ok` arrives.
  func close(_ channel: Channel) throws(AMQPError) {
    var close = unsafe amqp_channel_close_t()
    unsafe close.reply_code = UInt16(AMQP_REPLY_SUCCESS)
    try unsafe writer.appendMethod(AMQP_CHANNEL_CLOSE_METHOD, on: channel.number, fields: &close)
  }

  // MARK: Blocking requests

  /// Sends a request, and waits for its response.
  ///
  /// Other events that arrive meanwhile are kept, in order, for `nextEvent(within:)`.
  ///
  /// - Returns: The status of a declared queue, or the number of tasks that a purge or a delete has removed.
  /// - Throws: The broker's reason for refusing the request, or for closing the task channel. After `interrupted`, and
  ///   after `timedOut` at `deadline`, the connection cannot be used any more.
  @discardableResult
  package func perform(
    _ request: QueueRequest, by deadline: Instant = .never
  ) throws(AMQPError) -> Queue.Status {
    let operation = request.operation
    try send(request)
    do throws(AMQPError) {
      while let event = try nextEvent(by: deadline, operation: operation) {
        switch event {
        case .queueResponse(request, let response): return try response.get()
        case .channelClosed(let error, _): throw error
        default: pendingEvents.append(event)
        }
      }
      throw timeoutError(operation: operation)
    } catch { throw error.with(operation: operation) }
  }

  /// After this time without a response to a passive declare, a barrier tests whether the broker responds at all.
  private static let slowResponseThreshold: Duration = .seconds(3)

  /// Declares queues passively and concurrently, and returns the responses by the queues' names.
  ///
  /// If the broker responds to a barrier while some queues stay silent, their node may be down. These queues are then
  /// reported as `unavailable`, and queues whose requests were not sent yet are missing from the result
  /// (`QueueCheckTests`). The silent requests keep their channels, so the caller must continue on another connection.
  ///
  /// - Throws: `timedOut` if the broker itself does not respond.
  package func declarePassive(queues names: [String]) throws(AMQPError) -> [String: QueueResponse] {
    var remainingNames = names[...]
    var requestedNames: Set<String> = []
    var responses: [String: QueueResponse] = [:]
    var awaitsBarrier = false
    while true {
      // Only a few requests are pending at a time, because each response shifts all later elements of
      // `pendingRequests`.
      while requestedNames.count - responses.count < Int(Channel.maxNumber) {
        guard let name = remainingNames.popFirst() else { break }
        let isNew = requestedNames.insert(name).inserted
        if isNew { try send(.declarePassive(name)) }
      }
      guard responses.count < requestedNames.count else { return responses }
      let deadline =
        awaitsBarrier ? Instant.never : .after(min(options.rpcTimeout / 2, Self.slowResponseThreshold))
      switch try nextEvent(by: deadline, operation: "inspect the queues") {
      case .queueResponse(.declare(let queue, isPassive: true), let response)
      where requestedNames.contains(queue.name):
        if case .failure(let error) = response, error.kind == .timedOut { throw error }
        responses[queue.name] = response
        awaitsBarrier = false
      case nil:
        try sendBarrier()
        awaitsBarrier = true
      case .barrierReached where awaitsBarrier:
        for pending in pendingRequests where pending.channel != nil {
          guard case .declare(let queue, isPassive: true) = pending.request else { continue }
          let reason = "the queue does not answer; its node may be down"
          responses[queue.name] = .failure(
            AMQPError(.unavailable, operation: "inspect queue '\(queue.name)'", detail: reason))
        }
        return responses
      case let event?: pendingEvents.append(event)
      }
    }
  }

  /// A response that takes this much longer than a round trip may come from the broker's 250 ms timeout for a leader.
  private static let leaderTimeoutThreshold: Duration = .milliseconds(200)

  /// Returns the status of a queue, or nil if the queue does not exist.
  ///
  /// RabbitMQ 3.10 to 4.3 report no tasks and no consumers for a quorum queue whose leader does not respond within 250
  /// ms (`rabbit_quorum_queue:stat`). So if a slow response has both counts at zero, the passive declare is repeated
  /// until `retryTimeout` is over (`QueueScanTests`).
  ///
  /// - Throws: `unavailable` if the broker responds, but the queue does not.
  package func status(
    ofQueue name: String, retryTimeout: Duration = .zero
  ) throws(AMQPError) -> Queue.Status? {
    let retryDeadline = Instant.after(retryTimeout)
    while true {
      do throws(AMQPError) {
        let status = try declarePassive(queues: [name])[name]?.get()
        if status?.mayBeFalselyEmpty != true || retryDeadline.hasPassed { return status }
      } catch  where error.kind == .notFound { return nil }
    }
  }
}
