package import AMQP
internal import SystemSupport

/// Which tasks of a queue are shown, moved or removed.
package struct TaskFilter: Equatable, Sendable {
  /// The highest number of tasks to move; without it, all selected tasks that are ready at the start are moved.
  package var maxCount: Int?
  /// The headers that a task must have, with their values.
  package var requiredHeaders: [FieldTable.Entry] = []
  /// The texts that a task must all contain, each in its body or in what its headers say about its last failure.
  package var requiredTexts: [String] = []
  /// The message IDs of which a task must have one, unless the set is empty.
  package var messageIDs: Set<String> = []
  /// The work queue from which a task must have been parked, if that matters.
  package var workQueue: String?
  /// Whether a task whose headers name no work queue counts as parked from `workQueue`.
  package var includesUnknownOrigin: Bool = true

  package init() {}

  /// Whether the filter selects every task, up to `maxCount`.
  package var includesAll: Bool {
    requiredHeaders.isEmpty && requiredTexts.isEmpty && messageIDs.isEmpty && workQueue == nil
  }

  /// Returns whether the filter selects a task.
  ///
  /// Scalar headers are also compared as text, so that a header with the number 5 matches "5".
  package func includes(_ message: Message) -> Bool {
    guard !isFromOtherWorkQueue(message) else { return false }
    guard messageIDs.isEmpty || message.properties.messageID.map(messageIDs.contains) == true else {
      return false
    }
    let hasHeaders: Bool = requiredHeaders.allSatisfy { required in
      guard let value = message.properties.headers?[required.name] else { return false }
      if value == required.value { return true }
      return value.scalarText != nil && value.scalarText == required.value.scalarText
    }
    return hasHeaders && containsRequiredTexts(message)
  }

  /// Returns whether a task is left out because it was not parked from `workQueue`.
  func isFromOtherWorkQueue(_ message: Message) -> Bool {
    guard let workQueue else { return false }
    return message.workQueue.map { $0 != workQueue } ?? !includesUnknownOrigin
  }

  private func containsRequiredTexts(_ message: Message) -> Bool {
    guard !requiredTexts.isEmpty else { return true }
    let headers: FieldTable? = message.properties.headers
    // The reason and the error line that users see can differ from the headers, which may have colour codes.
    let failureTexts: [String?] = [
      LastFailure(headers: headers).reason, headers?[TaskHeaders.reason]?.scalarText,
      TaskHeaders.errorLine(in: headers), headers?[TaskHeaders.stderr]?.scalarText,
    ]
    let parts: [[UInt8]] = failureTexts.compactMap { $0?.octets } + [message.body]
    let missingTexts = requiredTexts.filter { text in !parts.contains { $0[...].contains(text: text) } }
    guard !missingTexts.isEmpty else { return true }
    // Without an escape, the strings of a JSON body are in the body as they are.
    guard message.body.contains(UInt8(ascii: "\\")),
      let json = try? JSONParser.parse(JSONParser.skippingByteOrderMark(message.body))
    else {
      return false
    }
    return missingTexts.allSatisfy { Self.containsString(with: $0, in: json) }
  }

  /// Returns whether any string in a JSON value, including the names of members, contains a text.
  private static func containsString(with text: String, in value: JSONValue) -> Bool {
    switch value {
    case .text(let string): string.octets[...].contains(text: text)
    case .array(let elements): elements.contains { containsString(with: text, in: $0) }
    case .object(let members):
      members.contains { containsString(with: text, in: .array([.text($0.key), $0.value])) }
    default: false
    }
  }
}
