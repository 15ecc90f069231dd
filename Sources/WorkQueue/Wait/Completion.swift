package import AMQP
internal import SystemSupport

/// What `publish --wait` learns about one of its tasks, which usually is how the task has ended for good.
///
/// The header `TaskHeaders.waiter` of such a task has the task's number and the name of the publisher's completion
/// queue. A message in that queue has one line for each completion, such as "done 17" or "parked 18 exit status 3".
///
/// The publisher keeps no bodies, so a failure is preceded by a line such as "body 18 Y2F0LmpwZw==", with an excerpt in
/// Base64.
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

  /// How much of each end of a body a worker sends, which is more than the task's name in a log needs.
  static let maxExcerptBytesPerEnd: Int = 200
  private static let excerptKeyword: String = "body"

  /// The number that the publisher has given the task.
  package let taskNumber: Int
  package let status: Status
  /// Why the task was parked or dropped, or the queue that has its output; otherwise empty.
  package private(set) var reason: String = ""
  /// The `BodyExcerpt` of a task that was parked or dropped, if its worker has sent one.
  package private(set) var bodyExcerpt: [UInt8]?

  /// Parses the completions in a message, and skips the lines that this version does not understand.
  package static func all(in message: Message) -> [Completion] {
    var completions: [Completion] = []
    var excerptsByNumber: [Int: [UInt8]] = [:]
    for line in message.body.split(separator: UInt8(ascii: "\n")) {
      let words = String(decoding: line, as: UTF8.self).split(separator: " ", maxSplits: 2)
      guard words.count > 1, let number = Int(words[1]) else { continue }
      let text = words.count > 2 ? String(words[2]) : ""
      if let status = Status(rawValue: String(words[0])) {
        let excerpt = excerptsByNumber.removeValue(forKey: number)
        completions.append(Completion(taskNumber: number, status: status, reason: text, bodyExcerpt: excerpt))
      } else if words[0] == excerptKeyword {
        excerptsByNumber[number] = Base64.decoded(text)
      }
    }
    return completions
  }

  /// The completion as lines of a message, including the last newline.
  package var encodedLines: String {
    let excerptLine = bodyExcerpt.map { "\(Self.excerptKeyword) \(taskNumber) \(Base64.encoded($0))\n" } ?? ""
    let oneLineReason = reason.isEmpty ? "" : reason.split(whereSeparator: \.isNewline).joined(separator: " ")
    let suffix = oneLineReason.isEmpty ? "" : " \(oneLineReason)"
    return "\(excerptLine)\(status.rawValue) \(taskNumber)\(suffix)\n"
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
