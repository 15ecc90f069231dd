package import AMQP
package import SystemSupport

/// One call, from reading its record until its result has been reported in the order of the input.
package final class PendingCall {
  /// How a call has ended.
  package enum Result: Equatable {
    /// A reply has arrived. Its headers may say that the task has failed.
    case replied(Message)
    /// No queue has received the task.
    case refused(UnpublishedReason)
    /// The broker has confirmed the task, but no reply has arrived in time.
    case timedOut
    /// There was no connection, or it was lost before the reply arrived.
    case lost(AMQPError, mayRun: Bool)

    /// The exit status of the worker's command as a shell would report it, or nil if there is no reply.
    ///
    /// The status is 1 if the task has failed without an exit status.
    package var status: Int32? {
      guard case .replied(let reply) = self else { return nil }
      let headers = reply.properties.headers
      if let status = headers?[TaskHeaders.exitStatus] { return Self.number(status, in: 0...255) }
      if let signal = headers?[TaskHeaders.signal] {
        return WaitStatus.shellSignalOffset + Self.number(signal, in: 1...127)
      }
      return headers?[TaskHeaders.reason] == nil ? 0 : 1
    }

    /// Whether the call has ended in any other way than with a reply that reports success.
    package var isFailure: Bool {
      guard case .replied(let reply) = self else { return true }
      return reply.properties.headers?[TaskHeaders.reason]?.scalarText != nil || status != 0
    }

    /// Returns the number in a header, or 1 if it is not a number in the range, since any program can reply.
    private static func number(_ value: FieldValue, in range: ClosedRange<Int32>) -> Int32 {
      guard let text = value.scalarText, let number = Int32(text), range.contains(number) else { return 1 }
      return number
    }
  }

  /// The reason why no queue has received the task of a call.
  package enum UnpublishedReason: Equatable {
    case unreadableInput(InputError)
    case invalidRecord(reason: String)
    /// The call would time out before its delayed task reached the queue.
    case delayTooLong
    case missingQueue(String)
    case publishFailed(AMQPError)
  }

  /// The `number` of a call that stands for an input file that cannot be read.
  package static let unreadableInputNumber: Int = 0

  /// The number of the call's record, counting from 1, or `unreadableInputNumber`.
  package let number: Int
  package let queue: String
  package let messageID: String?
  /// The time from which the timeout counts.
  package let startTime: Instant
  /// How the call has ended, or nil while it is open.
  package internal(set) var result: Result?
  /// The request, which is kept while the call is open, so that it can be published again.
  var task: PublishTask?
  /// Whether the broker has confirmed the task on the current connection, so that only the reply is awaited.
  var isPublished: Bool = false
  /// Whether the broker has confirmed the task on an earlier connection, so that a worker may have it.
  var mayRun: Bool = false

  init(number: Int, task: PublishTask?, queue: String, startTime: Instant) {
    self.number = number
    self.task = task
    self.queue = queue
    self.startTime = startTime
    messageID = task?.envelope.message.properties.messageID
  }
}
