internal import AMQP
internal import Glibc
internal import SystemSupport

// The messages that a command's output becomes: a reply (`--reply`), or a task of the next queue (`--then`).

extension HeldTask {
  /// Whether the header `TaskHeaders.waiter` is forwarded to the task that `--then` publishes.
  ///
  /// If so, `publish --wait` waits for that follow-up task. This is false when a batch shares one output, because one
  /// message cannot carry the waiters of several tasks.
  var forwardsWaiterHeader: Bool { result?.batchOutput == nil }

  /// Returns how long the caller will still wait when `delay` has passed; nil unless the task is a call with a timeout.
  func remainingCallTime(after delay: Duration, from now: Instant) -> Duration? {
    delivery.callTimeout.map { max(.zero, $0 - (now - deliveryTime) - delay) }
  }

  /// Returns the reply to the task: its command's output, with headers that say how the attempt has ended.
  func reply(to queue: String) -> Message {
    var properties = outputProperties(for: queue)
    if DirectReply.isToken(queue) { properties.deliveryMode = .transient }
    var headers = FieldTable()
    result?.runResult.record(in: &headers)
    if let result, result.decision != .ack {
      headers[TaskHeaders.reason] = .text(result.failureReason)
      result.stderr.record(in: &headers)
    }
    properties.headers = headers.entries.isEmpty ? nil : headers
    // The output of a whole batch is about other callers' tasks, too, so no caller gets it.
    // The output of a command that has not read the task is no reply to that task.
    let body = result?.batchOutput == nil && result?.runResult != .stdinUnread ? result?.output : nil
    return Message(body: body ?? [], properties: properties)
  }

  /// Returns the task that the command's output becomes in the next queue, with the user's headers of this task.
  ///
  /// With `forwardsCall`, this worker sends no reply, and leaves that to a worker of a later queue.
  func followUpTask(in queue: String, forwardsCall: Bool, at now: Instant) -> Message {
    var properties = outputProperties(for: queue)
    if message.properties.deliveryMode == .transient { properties.deliveryMode = .transient }
    if forwardsCall {
      properties.replyTo = delivery.replyTo
      // The follow-up task expires when the caller stops waiting.
      properties.expiration = remainingCallTime(after: .zero, from: now).map { "\(max(1, $0.milliseconds))" }
    }
    var headers = message.properties.headers ?? FieldTable()
    headers.entries.removeAll { !forwardsHeader(named: $0.name) }
    properties.headers = headers.entries.isEmpty ? nil : headers
    return Message(body: result?.output ?? [], properties: properties)
  }

  private func forwardsHeader(named name: String) -> Bool {
    if name == TaskHeaders.waiter { return forwardsWaiterHeader }
    return !name.hasPrefix(TaskHeaders.prefix) && !TaskHeaders.isBrokerHeader(name)
      && !TaskHeaders.isRoutingHeader(name)
  }

  /// Returns the properties that a reply and a follow-up task have in common.
  ///
  /// The message id is derived from the task's, so that a receiver can recognise the output of a task that has run
  /// twice.
  private func outputProperties(for queue: String) -> Message.Properties {
    var properties = Message.Properties(deliveryMode: .persistent)
    properties.correlationID = message.properties.correlationID ?? messageID
    properties.messageID = messageID.map { MessageIDGenerator.derivedID(from: $0, for: queue) }
    properties.timestamp = UInt64(time(nil))
    return properties
  }
}
