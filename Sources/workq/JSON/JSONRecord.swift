internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// One line of `--jsonl`: a body, and any of publish's properties by its long name.
///
/// `workq peek --json` writes such lines, so that its output can be published again.
struct JSONRecord {
  /// Why a line is malformed, for messages.
  struct ParseError: Error, Equatable {
    let reason: String
  }

  private static let unexpectedArrayReason = "an array; write one object per line: jq -c '.[]'"

  /// Parses one line; missing keys have the template's values.
  static func parseEnvelope(
    _ line: [UInt8], template: TaskTemplate, messageIDs ids: inout MessageIDGenerator
  ) throws(ParseError) -> Envelope {
    var (values, template) = (try normalizingKeys(of: try parseObject(line)), template)
    let encoded = values.removeValue(forKey: "body-base64")
    guard let body = values.removeValue(forKey: "body") ?? encoded else {
      throw ParseError(reason: "it has neither body nor body_base64; to publish lines unchanged, use --lines")
    }
    for (key, value) in values { try apply(key: key, value: value, to: &template) }
    if values["exchange"] != nil && values["routing-key"] == nil { template.routingKey = "" }
    if values["routing-key"] != nil && values["exchange"] == nil && template.exchange.isEmpty {
      throw ParseError(reason: "its routing_key needs an exchange")
    }
    // In a failed queue, and back in its own, a task keeps its history; anywhere else it is a new one.
    var origin: JSONValue?
    if case .object(let delivery) = values["delivery"] { origin = delivery["routing_key"] }
    if !template.routingKey.hasSuffix(".failed"), origin != .text(template.routingKey) {
      template.properties.headers?.entries.removeAll { TaskHeaders.isFailureHeader($0.name) }
    }
    try validate(template)
    return template.makeEnvelope(body: try Self.parseBody(body, isBase64: encoded != nil), messageIDs: &ids)
  }

  private static func parseObject(_ line: [UInt8]) throws(ParseError) -> [String: JSONValue] {
    let value: JSONValue
    do throws(JSONParser.Malformed) {
      value = try JSONParser.parse(line)
    } catch {
      throw ParseError(reason: syntaxErrorReason(for: line, error: error))
    }
    guard case .object(let object) = value else {
      if case .array = value { throw ParseError(reason: unexpectedArrayReason) }
      throw ParseError(reason: "it is not a JSON object")
    }
    return object
  }

  /// Why the parser has refused a line, and what to do.
  private static func syntaxErrorReason(for line: [UInt8], error: JSONParser.Malformed) -> String {
    if String(validating: line, as: UTF8.self) == nil {
      return "not UTF-8: convert it, for example with iconv -f ISO-8859-1 -t UTF-8"
    }
    if let part = multilineValueReason(for: line, error: error) { return part }
    guard line.first(where: { !isWhitespace($0) }) == UInt8(ascii: "{") else {
      return "it is not a JSON object"
    }
    let next = String(decoding: line[error.index...], as: UTF8.self).prefix(1)
    return "unexpected \(Quoted.bytes(Array(next.utf8))) at byte \(error.index + 1)"
  }

  /// Why a line is only the beginning of an array or an object; nil when it is not.
  private static func multilineValueReason(for line: [UInt8], error: JSONParser.Malformed) -> String? {
    guard error.index == line.count else { return nil }
    return switch line.first(where: { !isWhitespace($0) }) {
    case UInt8(ascii: "["): unexpectedArrayReason
    case UInt8(ascii: "{"): "an object over several lines; write one object per line: jq -c ."
    default: nil
    }
  }

  static func isWhitespace(_ byte: UInt8) -> Bool { " \t\r\n".utf8.contains(byte) }

  /// Why no line of an input is a record, when it begins with this one: an array or an object over several lines.
  static func validationError(forFirstLine line: [UInt8]) -> String? {
    do throws(JSONParser.Malformed) {
      _ = try JSONParser.parse(line)
      return nil
    } catch {
      return multilineValueReason(for: line, error: error)
    }
  }

  static func isObject(_ line: [UInt8]) -> Bool { (try? parseObject(line)) != nil }

  /// The values by normalised key; keys have no order, so they must not contradict each other.
  private static func normalizingKeys(of object: [String: JSONValue]) throws(ParseError) -> [String:
    JSONValue]
  {
    var values: [String: JSONValue] = [:]
    for (name, value) in object where value != .null || name.hasPrefix("body") {
      let key = name.replacing("_", with: "-")
      guard values.updateValue(value, forKey: key == "header" ? "headers" : key) == nil else {
        throw ParseError(reason: "it has \(name) twice")
      }
    }
    for (one, other) in [("body", "body-base64"), ("body-base64", "body")]
    where values[one] == .some(.null) && values[other] != nil { values[one] = nil }
    for (one, other) in [
      ("body", "body_base64"), ("persistent", "transient"), ("queue", "exchange"), ("queue", "routing_key"),
    ] where values[one] != nil && values[other.replacing("_", with: "-")] != nil {
      throw ParseError(reason: "it has both \(one) and \(other)")
    }
    return values
  }

  private static func validate(_ template: TaskTemplate) throws(ParseError) {
    if let destinationError = template.destinationError { throw ParseError(reason: destinationError) }
    do throws(AMQPError) {
      try template.properties.checkShortStringLengths()
      try template.properties.checkHeadroom()
    } catch {
      throw ParseError(reason: error.detail)
    }
  }

  private static func parseBody(_ value: JSONValue, isBase64: Bool) throws(ParseError) -> [UInt8] {
    guard case .text(let text) = value else {
      let remedy = value == .null || isBase64 ? "" : "; to convert it, use jq -c '.body |= tojson'"
      throw ParseError(reason: "its body\(isBase64 ? "_base64" : "") is not a string\(remedy)")
    }
    guard isBase64 else { return Array(text.utf8) }
    guard let bytes = Base64.decoded(text) else { throw ParseError(reason: "its body_base64 is not base64") }
    return bytes
  }

  private static func apply(key: String, value: JSONValue, to template: inout TaskTemplate) throws(ParseError)
  {
    switch key {
    case "delivery":  // peek's information about the delivery
      guard case .object = value else { throw invalidValueError(key: key, expected: "an object") }
    case "headers":
      guard case .object(let headers) = value else {
        throw invalidValueError(key: key, expected: "an object")
      }
      var table = template.properties.headers ?? FieldTable()
      let own = try FieldTable(headers)
      // The two trace headers belong together: a record's `traceparent` replaces both.
      if own[TraceContext.parentHeader] != nil { table[TraceContext.stateHeader] = nil }
      for entry in own.entries { table[entry.name] = entry.value }
      template.properties.headers = table
    case "persistent", "transient":
      guard let isOn = Bool(unquotedText(of: value)) else {
        throw invalidValueError(key: key, expected: "true or false")
      }
      template.properties.deliveryMode = isOn == (key == "persistent") ? .persistent : .transient
    case "priority":
      guard let number = UInt8(unquotedText(of: value)) else {
        throw invalidValueError(key: key, expected: "a number from 0 to 255")
      }
      template.properties.priority = number
    case "timestamp": template.properties.timestamp = try parseTimestamp(key: key, value: value)
    case "ttl":
      template.properties.expiration = "\(try parseDuration(key: key, value: value).roundedMilliseconds)"
    case "delay":
      let delay = try parseDuration(key: key, value: value)
      guard delay <= DelayQueue.maxDelay else {
        throw ParseError(reason: "its delay is longer than 10 years")
      }
      template.delay = delay
    case "queue": (template.exchange, template.routingKey) = ("", try parseString(key: key, value: value))
    case "exchange": template.exchange = try parseName(key: key, value: value)
    case "routing-key": template.routingKey = try parseName(key: key, value: value)
    default:
      // The key of the property expiration is ttl.
      guard let property = Message.Properties.Property(rawValue: key), property.isText,
        property != .expiration
      else {
        throw ParseError(reason: "\(Quoted.bytes(Array(key.prefix(40).utf8))) is not a property; use headers")
      }
      template.properties[property] = .text(try parseString(key: key, value: value))
    }
  }

  // MARK: Values

  private static func parseString(key: String, value: JSONValue) throws(ParseError) -> String {
    guard case .text(let text) = value else { throw invalidValueError(key: key, expected: "a string") }
    return text
  }

  private static func parseName(key: String, value: JSONValue) throws(ParseError) -> String {
    try validatedName(
      try parseString(key: key, value: value), describedAs: "its \(key.replacing("-", with: "_"))")
  }

  /// Refuses what the options refuse, too: control characters, and more than 255 bytes.
  fileprivate static func validatedName(_ name: String, describedAs what: @autoclosure () -> String)
    throws(ParseError) -> String
  {
    if let control = Publish.controlCharacterDescription(in: name) {
      throw ParseError(reason: "\(what()) contains \(control); remove it")
    }
    guard name.utf8.count <= 255 else {
      throw ParseError(reason: "\(what()) has \(name.utf8.count) bytes, 255 at most")
    }
    return name
  }

  /// A number or a truth value as it is typed: spreadsheets and forms write them as text.
  private static func unquotedText(of value: JSONValue) -> String {
    if case .text(let text) = value { text } else { String(decoding: value.encodedBytes, as: UTF8.self) }
  }

  /// Seconds since 1970, also with a fraction; with thirteen digits they are milliseconds.
  private static func parseTimestamp(key: String, value: JSONValue) throws(ParseError) -> UInt64 {
    let text = unquotedText(of: value)
    let fraction = Double(text).flatMap { (0..<0x1p53).contains($0) ? UInt64($0) : nil }
    // The regular expression comes last: it takes longer than the rest of a record.
    guard let time = fraction ?? UInt64(text) ?? WallClock.secondsSince1970(iso8601: text) else {
      throw invalidValueError(key: key, expected: "a time like 2026-11-30T09:05:00Z, or seconds since 1970")
    }
    return (1_000_000_000_000..<10_000_000_000_000).contains(time) ? time / 1000 : time
  }

  private static func parseDuration(key: String, value: JSONValue) throws(ParseError) -> Duration {
    guard let span = Duration(argument: unquotedText(of: value)) else {
      throw invalidValueError(key: key, expected: "a duration: 500ms, 30s, 5m, 2h, 1d or seconds")
    }
    return span
  }

  private static func invalidValueError(key: String, expected use: String) -> ParseError {
    ParseError(reason: "\(key.replacing("-", with: "_")) must be \(use)")
  }
}

extension JSONValue {
  /// The same value in a table of headers.
  ///
  /// - Throws: when RabbitMQ cannot represent a number. It reads a large unsigned 64-bit integer as a negative one.
  func asFieldValue() throws(JSONRecord.ParseError) -> FieldValue {
    switch self {
    case .null: return .void
    case .boolean(let it): return .boolean(it)
    case .integer(let it): return .int64(it)
    case .unsigned(let it):
      guard let number = Double(exactly: it) else { throw Self.integerTooLargeError }
      return .double(number)
    case .oversizedInteger: throw Self.integerTooLargeError
    case .number(let it): return .double(it)
    case .text(let it): return .text(it)
    case .array(let it):
      return .array(try it.map { (value) throws(JSONRecord.ParseError) in try value.asFieldValue() })
    case .object(let it): return .table(try FieldTable(it))
    }
  }

  private static var integerTooLargeError: JSONRecord.ParseError {
    JSONRecord.ParseError(
      reason:
        "it has an integer outside \(Int64.min) to \(Int64.max), which RabbitMQ would change; write a string"
    )
  }
}

extension FieldTable {
  /// The same names and values, in the order of the names.
  init(_ object: [String: JSONValue]) throws(JSONRecord.ParseError) {
    self.init()
    for (name, value) in object.sorted(by: { $0.key < $1.key }) {
      self[try JSONRecord.validatedName(name, describedAs: "the name of a header")] = try value.asFieldValue()
    }
  }
}
