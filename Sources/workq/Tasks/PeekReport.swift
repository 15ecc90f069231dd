internal import AMQP
internal import WorkQueue

/// A waiting task as text, or as JSON.
enum PeekReport {
  /// Of a body and of each header, more bytes are not shown as text.
  private static let maxDisplayedBytes = 4096
  /// The headers that workers write, with their labels.
  private static let labelledHeaders = [
    (TaskHeaders.attempts, "attempts"), (TaskHeaders.reason, "failed because"),
    (TaskHeaders.exitStatus, "exit status"), (TaskHeaders.signal, "signal"), (TaskHeaders.host, "on host"),
    (TaskHeaders.firstFailure, "first failure"), (TaskHeaders.lastFailure, "last failure"),
  ]

  // MARK: Text

  /// A heading, the properties that the task has, and its body.
  static func lines(_ task: Delivery, number: Int) -> [String] {
    let deaths = deathRows(of: task)
    let (before, after) = (
      propertyRows(of: task) + deaths + failureRows(of: task),
      headerRows(of: task, omittingDeathHeaders: !deaths.isEmpty)
        + [("body", Quoted.truncated(task.message.body, maxBytes: maxDisplayedBytes))]
    )
    let width = (before + after).map(\.0.count).max() ?? 0
    let heading = "[\(number)]\(task.isRedelivered ? " redelivered" : "")"
    let rows = [before, after].map { $0.map { "  \($0.0.padded(to: width))  \($0.1)" } }
    return [heading] + rows[0] + stderrLines(of: task) + rows[1]
  }

  /// The command's stderr, indented, line by line.
  private static func stderrLines(of task: Delivery) -> [String] {
    guard let value = task.message.properties.headers?[TaskHeaders.stderr] else { return [] }
    let text = truncated(value.text ?? value.description).split(
      omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    let lines = text.last == "" ? text.dropLast() : text[...]
    return ["  stderr"] + lines.map { $0.isEmpty ? "" : "    \(Quoted.escaped(String($0)))" }
  }

  /// Why the broker dead-lettered the task, the last event first.
  private static func deathRows(of task: Delivery) -> [(String, String)] {
    DeathRecord.all(in: task.message.properties.headers).map { death in
      let count = death.count == 1 ? "" : ", \(death.count) times"
      let first =
        death.firstTime.map { "\(death.count == 1 ? ", " : ", first at ")\(formattedDate($0))" } ?? ""
      return ("dead-lettered", "\(Quoted.escaped(death.explanation))\(count)\(first)")
    }
  }

  private static func propertyRows(of task: Delivery) -> [(String, String)] {
    let properties = task.message.properties
    let texts = [
      ("exchange", task.exchange.isEmpty ? nil : task.exchange), ("routing key", task.routingKey),
      ("message id", properties.messageID), ("correlation id", properties.correlationID),
      ("reply to", properties.replyTo), ("type", properties.type), ("app id", properties.appID),
      ("user id", properties.userID), ("content type", properties.contentType),
      ("content encoding", properties.contentEncoding),
      ("expires after", properties.expiration.map { "\($0) ms" }),
      ("priority", properties.priority.map { "\($0)" }),
      ("published", properties.timestamp.map(formattedDate)),
      ("delivery mode", properties.deliveryMode.map { $0 == .persistent ? "persistent" : "transient" }),
    ]
    return texts.compactMap { name, text in text.map { (name, Quoted.escaped($0)) } }
  }

  private static func failureRows(of task: Delivery) -> [(String, String)] {
    guard let headers = task.message.properties.headers else { return [] }
    return labelledHeaders.compactMap { name, label in headers[name].map { (label, Self.text(of: $0)) } }
  }

  private static func headerRows(of task: Delivery, omittingDeathHeaders hasDeaths: Bool) -> [(
    String, String
  )] {
    (task.message.properties.headers?.entries ?? []).filter { entry in
      let isOfDeaths =
        entry.name == "x-death" || entry.name.wholeMatch(of: #/x-(first|last)-death-.*/#) != nil
      return entry.name != TaskHeaders.stderr && !(hasDeaths && isOfDeaths)
        && !labelledHeaders.contains { $0.0 == entry.name }
    }.map { ("header \(Quoted.escaped($0.name))", Self.text(of: $0.value)) }
  }

  private static func text(of value: FieldValue) -> String {
    guard case .timestamp(let seconds) = value else {
      return Quoted.escaped(truncated(value.description))
    }
    return formattedDate(seconds)
  }

  /// A long text is cut, as a body is.
  private static func truncated(_ text: String) -> String {
    Quoted.truncated(Array(text.utf8), maxBytes: maxDisplayedBytes) { String(decoding: $0, as: UTF8.self) }
  }

  /// A time as ISO 8601.
  static func formattedDate(_ seconds: UInt64) -> String {
    // Later years have more than four digits.
    seconds < 253_402_300_800
      ? WallClock.iso8601(secondsSince1970: Int(seconds)) : "\(seconds) s after 1970"
  }

  static func droppingIncompleteCharacter(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
    let shorter = (0..<4).lazy.map { Array(bytes.dropLast($0)) }
    return shorter.first { String(validating: $0, as: UTF8.self) != nil } ?? Array(bytes)
  }

  // MARK: As JSON

  /// The task's keys are those of `publish --jsonl`, which publishes it to this queue again and ignores `delivery`.
  static func json(_ task: Delivery, queue: String) -> JSONObject {
    let properties = task.message.properties
    var object: JSONObject = [
      .queue: queue, .delivery: deliveryJSON(of: task), .ttl: properties.expiration.map { "\($0)ms" },
      .persistent: properties.deliveryMode == .persistent,
    ]
    for property in Message.Properties.Property.allCases {
      // The two above have other keys.
      guard let key = JSONKey(rawValue: property.fieldName) else { continue }
      object[key] = properties[property].map { JSONValue($0) }
    }
    object.setBytes(task.message.body, textKey: .body, base64Key: .bodyBase64)
    return object
  }

  /// How the task came to its queue.
  private static func deliveryJSON(of task: Delivery) -> JSONObject {
    let headers = task.message.properties.headers
    let object: JSONObject = [
      .exchange: task.exchange, .routingKey: task.routingKey, .redelivered: task.isRedelivered,
      .attempt: headers?[TaskHeaders.attempts]?.scalarText.flatMap { Int64($0) },
      .error: headers?[TaskHeaders.reason]?.scalarText,
    ]
    return object.addingLegacyKeys(of: .peek)
  }
}
