internal import AMQP
internal import SystemSupport

/// The format of several tasks on a command's stdin.
package enum TaskFormat: String, Sendable {
  /// A JSON object and a newline.
  case jsonl
  /// The body and a newline, unless the body ends with one.
  case lines
  /// The body and a NUL, unless the body ends with one.
  case null

  private var delimiter: UInt8 { self == .null ? 0 : UInt8(ascii: "\n") }

  /// Why a body cannot be represented in this format; nil when it can.
  func validationError(for body: [UInt8]) -> RunResult? {
    guard self != .jsonl, body.dropLast().contains(delimiter) else { return nil }
    let what = self == .null ? "NUL byte" : "newline"
    return .invalidTask("the task contains a \(what), which ends a task in the format '\(rawValue)'")
  }

  /// Adds a task to the bytes of a command's stdin, with the number that its result line has.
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
    .map { ($0.fieldName, $0) }

  /// Adds a task as one object, with the keys of `peek --json`.
  ///
  /// It is written straight into the bytes that a command reads, because tens of thousands of tasks a second can pass here.
  private static func appendJSONObject(_ task: some CommandTask, number: Int, to bytes: inout [UInt8]) {
    let (message, origin) = (task.message, task.origin)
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
    for (key, property) in textProperties {
      if let text = properties[property]?.text { appendMember(key, value: .text(text), to: &bytes) }
    }
    appendMember("ttl", value: properties.expiration.map { .text("\($0)ms") }, to: &bytes)
    appendMember("priority", value: properties.priority.map { .integer(Int64($0)) }, to: &bytes)
    appendMember("timestamp", value: properties.timestamp.map { .unsigned($0) }, to: &bytes)
    appendMember("persistent", value: .boolean(properties.deliveryMode == .persistent), to: &bytes)
    appendMember("headers", value: properties.headers.map { JSONValue($0) }, to: &bytes)
    bytes.append(UInt8(ascii: "}"))
  }

  private static func appendMember(_ key: String, value: JSONValue?, to bytes: inout [UInt8]) {
    guard let value else { return }
    bytes += #",""#.utf8
    bytes += key.utf8
    bytes += #"":"#.utf8
    value.write(to: &bytes)
  }
}
