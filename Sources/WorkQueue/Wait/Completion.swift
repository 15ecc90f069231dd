package import AMQP

/// What `publish --wait` learns about one of its tasks, which usually is how the task has ended for good.
///
/// The header `TaskHeaders.waiter` of such a task has the task's number and the name of the publisher's completion
/// queue. A message in that queue has one line for each completion, such as "done 17" or "parked 18 exit status 3".
package struct Completion: Equatable, Sendable {
  /// The raw values go over the wire between workers and publishers of different versions, and must not change.
  package enum Status: String, Sendable {
    case done
    case parked
    case dropped
    /// The task is in no queue and no worker holds it; the publisher finds that out itself.
    case lost
    /// The task's output has become a task in the queue that `reason` names, and the publisher waits for that task
    /// instead.
    case forwarded = "passed"
    /// The output of the task's batch has become a task in the queue that `reason` names, for which nobody waits.
    ///
    /// A completion with the status `done` follows.
    case batched
    /// `workq retry` or `move` has moved a parked copy of the task back to its work queue.
    case retried
  }

  /// The number that the publisher has given the task.
  package let taskNumber: Int
  package let status: Status
  /// Why the task was parked or dropped, or the queue that has its output; otherwise empty.
  package let reason: String

  package init(taskNumber: Int, status: Status, reason: String = "") {
    self.taskNumber = taskNumber
    self.status = status
    self.reason = reason
  }

  /// Parses the completions in a message, and skips the lines that this version does not understand.
  package static func all(in message: Message) -> [Completion] {
    message.body.split(separator: UInt8(ascii: "\n")).compactMap { line in
      let words = String(decoding: line, as: UTF8.self).split(separator: " ", maxSplits: 2)
      guard words.count > 1, let status = Status(rawValue: String(words[0])), let number = Int(words[1])
      else {
        return nil
      }
      return Completion(taskNumber: number, status: status, reason: words.count > 2 ? String(words[2]) : "")
    }
  }

  /// The completion as a line of a message, including the newline.
  package var encodedLine: String {
    let oneLineReason = reason.isEmpty ? "" : reason.split(whereSeparator: \.isNewline).joined(separator: " ")
    let suffix = oneLineReason.isEmpty ? "" : " \(oneLineReason)"
    return "\(status.rawValue) \(taskNumber)\(suffix)\n"
  }

  /// Returns the value of the header `TaskHeaders.waiter` for a task whose completion is to be sent to `queue`.
  package static func waiterHeader(taskNumber: Int, queue: String) -> FieldValue {
    .text("\(taskNumber) \(queue)")
  }

  /// Returns the number and the completion queue in a task's headers, or nil if no publisher waits for the task.
  static func waiter(in headers: FieldTable?) -> (number: Int, queue: String)? {
    guard let text = headers?[TaskHeaders.waiter]?.text, let space = text.firstIndex(of: " "),
      let number = Int(text[..<space])
    else { return nil }
    return (number, String(text[text.index(after: space)...]))
  }
}
