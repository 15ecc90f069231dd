internal import AMQP
internal import SystemSupport

/// How a batch, or the tasks of a resident command, are written to the command's stdin.
package enum TaskFormat: String, Sendable {
  /// Each task is a JSON object, followed by a newline.
  case jsonl
  /// Each body is followed by a newline, unless it already ends with a newline.
  case lines
  /// Each body is followed by a NUL, unless it already ends with a NUL.
  case null

  private var delimiter: UInt8 { self == .null ? 0 : UInt8(ascii: "\n") }

  /// Returns why this format cannot represent a body; nil if it can.
  func validationError(for body: [UInt8]) -> RunResult? {
    guard self != .jsonl, body.dropLast().contains(delimiter) else { return nil }
    let delimiterName = self == .null ? "NUL byte" : "newline"
    return .invalidTask("the task contains a \(delimiterName), which ends a task in the format '\(rawValue)'")
  }

  /// Appends a task to the bytes for a command's stdin; `number` is the number by which a result line names the task.
  func append(_ task: some CommandTask, number: Int, to bytes: inout [UInt8]) {
    switch self {
    case .jsonl: Self.appendJSONObject(task, number: number, to: &bytes)
    case .lines, .null:
      bytes.append(contentsOf: task.message.body)
      if task.message.body.last == delimiter { return }
    }
    bytes.append(delimiter)
  }

  // MARK: JSON

  private static let textProperties: [(key: String, property: Message.Properties.Property)] =
    [.messageID, .correlationID, .replyTo, .type, .appID, .userID, .contentType, .contentEncoding]
    .map { (key: $0.fieldName, property: $0) }

  /// Appends a task as one JSON object, with the keys of `peek --json`.
  ///
  /// The members are written straight into the bytes that the command reads, because this code can run for tens of
  /// thousands of tasks a second.
  private static func appendJSONObject(_ task: some CommandTask, number: Int, to bytes: inout [UInt8]) {
    let message = task.message
    let origin = task.origin
    let properties = message.properties
    bytes += #"{"task":"#.utf8
    bytes += String(number).utf8
    if let text = String(validating: message.body, as: UTF8.self) {
      appendMember("body", value: .text(text), to: &bytes)
    } else {
      appendMember("body_base64", value: .text(Base64.encoded(message.body)), to: &bytes)
    }
    appendMember("attempt", value: .integer(Int64(task.attempt)), to: &bytes)
    appendMember("redelivered", value: .boolean(task.wasDelivered), to: &bytes)
    appendMember("queue", value: .text(task.queueName), to: &bytes)
    appendMember("exchange", value: .text(origin.exchange), to: &bytes)
    appendMember("routing_key", value: .text(origin.routingKey), to: &bytes)
    for member in textProperties {
      if let text = properties[member.property]?.text {
        appendMember(member.key, value: .text(text), to: &bytes)
      }
    }
    appendMember("ttl", value: properties.expiration.map { .text("\($0)ms") }, to: &bytes)
    appendMember("priority", value: properties.priority.map { .integer(Int64($0)) }, to: &bytes)
    appendMember("timestamp", value: properties.timestamp.map { .unsigned($0) }, to: &bytes)
    appendMember("persistent", value: .boolean(properties.deliveryMode == .persistent), to: &bytes)
    appendMember("headers", value: properties.headers.map { JSONValue($0) }, to: &bytes)
    bytes.append(UInt8(ascii: "}"))
  }

  /// Appends a comma and a member, unless the value is nil; the key must not need escaping.
  private static func appendMember(_ key: String, value: JSONValue?, to bytes: inout [UInt8]) {
    guard let value else { return }
    // Appending single bytes is several times as fast as appending a short string.
    bytes.append(UInt8(ascii: ","))
    bytes.append(UInt8(ascii: "\""))
    bytes += key.utf8
    bytes.append(UInt8(ascii: "\""))
    bytes.append(UInt8(ascii: ":"))
    value.write(to: &bytes)
  }
}
