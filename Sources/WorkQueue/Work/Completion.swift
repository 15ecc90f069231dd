package import AMQP

/// How a task has ended that its publisher waits for (`publish --wait`).
///
/// The task has a header with its number and the queue for this. A message there has a line for each of many ends, such as
/// "done 17" and "parked 18 exit status 3".
package struct Completion: Equatable, Sendable {
  package enum Status: String, Sendable {
    case done, parked, dropped
    /// It is in no queue, and no worker has it; the publisher finds that out itself.
    case lost
    /// No end: its output is a task of the queue that `reason` names, whose end counts.
    case forwarded = "passed"
  }

  package let taskNumber: Int
  package let status: Status
  package let reason: String

  package init(taskNumber: Int, status fate: Status, reason: String = "") {
    (self.taskNumber, self.status, self.reason) = (taskNumber, fate, reason)
  }

  package static func all(in message: Message) -> [Completion] {
    message.body.split(separator: UInt8(ascii: "\n")).compactMap { line in
      let words = String(decoding: line, as: UTF8.self).split(separator: " ", maxSplits: 2)
      guard words.count > 1, let fate = Status(rawValue: String(words[0])), let number = Int(words[1]) else {
        return nil
      }
      return Completion(taskNumber: number, status: fate, reason: words.count > 2 ? String(words[2]) : "")
    }
  }

  package var encodedLine: String {
    let words = reason.isEmpty ? "" : reason.split(whereSeparator: \.isNewline).joined(separator: " ")
    return "\(status.rawValue) \(taskNumber)\(words.isEmpty ? "" : " ")\(words)\n"
  }

  /// The header of a task whose end is to be said in this queue.
  package static func waiterHeader(taskNumber number: Int, queue: String) -> FieldValue {
    .text("\(number) \(queue)")
  }

  /// The number of a task, and the queue for its end; nil when nobody waits.
  static func waiter(in headers: FieldTable?) -> (number: Int, queue: String)? {
    guard let text = headers?[TaskHeaders.waiter]?.text, let space = text.firstIndex(of: " "),
      let number = Int(text[..<space])
    else { return nil }
    return (number, String(text[text.index(after: space)...]))
  }
}
