internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Parses the lines of `--jsonl`, each of which is an object with a body and any properties of a task.
///
/// The key of a property is the long name of its option in `workq publish`, with dashes or underscores.
///
/// `workq peek --json` writes such lines, so that its output can be published again.
struct JSONRecord {
  /// An error in a line, with a reason that is shown to the user.
  struct ParseError: Error, Equatable {
    let reason: String
    var isAboutUnknownKey: Bool = false
  }

  private static let unexpectedArrayReason: String = "an array; write one object per line: jq -c '.[]'"

  /// The most values that a record may have, which is far more than the headers in one frame can have.
  private static let maxValueCount: Int = 1 << 20
  /// The number of characters of an unknown key that an error quotes.
  private static let maxQuotedKeyLength: Int = 40
  /// The limit below which a `Double` represents every integer exactly.
  private static let exactIntegerLimit: Double = 0x1p53
  /// The timestamps with thirteen digits, which are taken to be in milliseconds.
  private static var millisecondTimestamps: Range<UInt64> { 1_000_000_000_000..<10_000_000_000_000 }

  /// Parses one line into a task, which gets the template's values for the keys that the line omits.
  static func parseEnvelope(
    _ line: [UInt8], template: TaskTemplate, messageIDs: inout MessageIDGenerator
  ) throws(ParseError) -> Envelope {
    var values = try normalizingKeys(of: try parseObject(line))
    var template = template
    let base64Body = values.removeValue(forKey: "body-base64")
    let textBody = values.removeValue(forKey: "body")
    guard let bodyValue = textBody ?? base64Body else {
      throw ParseError(reason: "it has neither body nor body_base64; to publish lines unchanged, use --lines")
    }
    var hasSavedDeliveryTime: Bool = false
    // The broker has routed a saved task by these headers before, and would duplicate it.
    if values["delivery"] != nil, case .object(let headers) = values["headers"] {
      values["headers"] = .object(headers.filter { !TaskHeaders.isRoutingHeader($0.key) })
      hasSavedDeliveryTime = headers[TaskHeaders.deliveryTime] != nil
    }
    do throws(ParseError) {
      for (key, value) in values { try apply(key: key, value: value, to: &template) }
    } catch {
      throw firstError(in: line, values: values, template: template) ?? error
    }
    if values["exchange"] != nil && values["routing-key"] == nil { template.routingKey = "" }
    if values["routing-key"] != nil && values["exchange"] == nil && template.exchange.isEmpty {
      throw ParseError(reason: "its routing_key needs an exchange; to name a queue, use queue")
    }
    let saved = SavedDelivery(values["delivery"])
    if !saved.keepsFailureHeaders(in: template.routingKey) {
      template.properties.headers?.entries.removeAll { TaskHeaders.isFailureHeader($0.name) }
    }
    let parkedFrom = saved.restore(&template)
    template.replaceDelayOfQueue()
    try validate(template)
    let body = try parseBody(bodyValue, isBase64: base64Body != nil)
    var envelope = template.makeEnvelope(body: body, messageIDs: &messageIDs)
    envelope.parkedFrom = parkedFrom
    envelope.hasSavedUserID = values["delivery"] != nil && values["user-id"] != nil
    envelope.hasSavedDeliveryTime = hasSavedDeliveryTime
    envelope.hasSavedState = saved.state != nil
    return envelope
  }

  private static func parseObject(_ line: [UInt8]) throws(ParseError) -> [String: JSONValue] {
    let value: JSONValue
    do throws(JSONParser.Malformed) {
      value = try JSONParser.parse(line, maxItemCount: maxValueCount)
    } catch {
      throw ParseError(reason: syntaxErrorReason(for: line, error: error))
    }
    guard case .object(let object) = value else {
      if case .array = value { throw ParseError(reason: unexpectedArrayReason) }
      throw ParseError(reason: "it is not a JSON object")
    }
    return object
  }

  /// Returns why the JSON parser has refused a line, with a remedy if there is any.
  private static func syntaxErrorReason(for line: [UInt8], error: JSONParser.Malformed) -> String {
    if String(validating: line, as: UTF8.self) == nil {
      return "not UTF-8: convert it, for example with iconv -f ISO-8859-1 -t UTF-8"
    }
    if error.kind == .tooDeep { return "it is \(JSONParser.excessiveDepth)" }
    let firstByte = line.first { !isWhitespace($0) }
    if error.kind == .tooManyValues {
      if firstByte == UInt8(ascii: "[") { return unexpectedArrayReason }
      return "it has more than \(maxValueCount) values; put large data into body, as a string"
    }
    if let reason = multilineValueReason(for: line, error: error) { return reason }
    guard firstByte == UInt8(ascii: "{") else { return "it is not a JSON object" }
    let next = String(decoding: line[error.index...], as: UTF8.self).prefix(1)
    return "unexpected \(Quoted.bytes(Array(next.utf8))) at byte \(error.index + 1)"
  }

  /// Returns the reason for a line that is only the beginning of an array or an object, and nil for any other line.
  private static func multilineValueReason(for line: [UInt8], error: JSONParser.Malformed) -> String? {
    guard error.kind == .syntax, error.index == line.count else { return nil }
    return switch line.first(where: { !isWhitespace($0) }) {
    case UInt8(ascii: "["): unexpectedArrayReason
    case UInt8(ascii: "{"): "an object over several lines; write one object per line: jq -c ."
    default: nil
    }
  }

  /// Returns whether JSON treats a byte as whitespace.
  static func isWhitespace(_ byte: UInt8) -> Bool { " \t\r\n".utf8.contains(byte) }

  /// Returns why a whole input is not JSON Lines, if its first line begins an array or an object that spans lines.
  static func validationError(forFirstLine line: [UInt8]) -> String? {
    do throws(JSONParser.Malformed) {
      _ = try JSONParser.parse(line, maxItemCount: maxValueCount)
      return nil
    } catch {
      return multilineValueReason(for: line, error: error)
    }
  }

  /// Returns whether a line is a valid JSON object, whatever its keys are.
  static func isObject(_ line: [UInt8]) -> Bool { (try? parseObject(line)) != nil }

  /// Returns the values by their normalised keys, which have dashes in place of underscores.
  ///
  /// A null value counts as absent, except for a body. Keys that contradict each other are refused, because the keys of
  /// an object have no order that could decide between them.
  private static func normalizingKeys(
    of object: [String: JSONValue]
  ) throws(ParseError) -> [String: JSONValue] {
    var values: [String: JSONValue] = [:]
    for (name, value) in object where value != .null || name.hasPrefix("body") {
      // No key is that long, and normalising a huge name would take minutes.
      guard name.utf8.count <= ShortString.maxLength else {
        throw unknownKeyError(
          String(String.UnicodeScalarView(name.unicodeScalars.prefix(maxQuotedKeyLength))))
      }
      let previousValue = values.updateValue(value, forKey: normalizedKey(name))
      guard previousValue == nil else { throw ParseError(reason: "it has \(name) twice") }
    }
    // A null body is ignored if the record has the other form of the body.
    if values["body"] == .some(.null), values["body-base64"] != nil { values["body"] = nil }
    if values["body-base64"] == .some(.null), values["body"] != nil { values["body-base64"] = nil }
    let conflicts = [
      ("body", "body_base64"), ("persistent", "transient"), ("queue", "exchange"), ("queue", "routing_key"),
    ]
    for (key, otherKey) in conflicts
    where values[key] != nil && values[otherKey.replacing("_", with: "-")] != nil {
      throw ParseError(reason: "it has both \(key) and \(otherKey)")
    }
    return values
  }

  private static func normalizedKey(_ name: String) -> String {
    name == "header" ? "headers" : name.replacing("_", with: "-")
  }

  /// Returns the error for the first unknown key of a refused line, or else for its first invalid value.
  ///
  /// The line is parsed again, because `values` has lost the order and the spelling of the keys.
  private static func firstError(in line: [UInt8], values: [String: JSONValue], template: TaskTemplate)
    -> ParseError?
  {
    guard let members = try? JSONParser.parseMembers(line) else { return nil }
    var values: [String: JSONValue] = values
    var template: TaskTemplate = template
    var errors: [ParseError] = []
    for member in members where member.name.utf8.count <= ShortString.maxLength {
      let key: String = normalizedKey(member.name)
      guard let value = values.removeValue(forKey: key) else { continue }
      do throws(ParseError) {
        try apply(key: key, value: value, to: &template)
      } catch {
        if error.isAboutUnknownKey { return unknownKeyError(member.name) }
        errors.append(error)
      }
    }
    return errors.first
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

  /// Sets the property or destination that a normalised key names.
  private static func apply(
    key: String, value: JSONValue, to template: inout TaskTemplate
  ) throws(ParseError) {
    switch key {
    case "delivery":
      // `peek --json` describes the delivery under this key, which sets no property.
      guard case .object = value else { throw invalidValueError(key: key, expected: "an object") }
    case "headers":
      guard case .object(let headers) = value else {
        throw invalidValueError(key: key, expected: "an object")
      }
      var table = template.properties.headers ?? FieldTable()
      let recordHeaders = try FieldTable(headers)
      // A `tracestate` belongs to its `traceparent`, so a record's `traceparent` replaces both headers of the template.
      if recordHeaders[TraceContext.parentHeader] != nil { table[TraceContext.stateHeader] = nil }
      // Only the template's few headers are searched, so that the time grows linearly with the record's headers.
      let templateNames = table.entries.map(\.name)
      for entry in recordHeaders.entries {
        if let index = templateNames.firstIndex(of: entry.name) {
          table.entries[index] = entry
        } else {
          table.entries.append(entry)
        }
      }
      template.properties.headers = table
    case "persistent", "transient":
      guard let isOn = Bool(unquotedText(of: value)) else {
        throw invalidValueError(key: key, expected: "true or false")
      }
      let isPersistent = key == "persistent" ? isOn : !isOn
      template.properties.deliveryMode = isPersistent ? .persistent : .transient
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
    case "queue":
      template.routingKey = try parseString(key: key, value: value)
      template.exchange = ""
    case "exchange": template.exchange = try parseName(key: key, value: value)
    case "routing-key": template.routingKey = try parseName(key: key, value: value)
    default:
      // The property `expiration` can only be set through the key `ttl`.
      guard let property = Message.Properties.Property(rawValue: key), property.isText,
        property != .expiration
      else { throw unknownKeyError(key) }
      template.properties[property] = .text(try parseString(key: key, value: value))
    }
  }

  /// Returns the error for an unknown key, with the right key if AMQP or its clients have this name for a property.
  ///
  /// A header of such a name would not have the property's effect.
  private static func unknownKeyError(_ key: String) -> ParseError {
    func folded(_ name: String) -> String { name.lowercased().filter { $0 != "-" && $0 != "_" } }
    let quotedKey: String = Quoted.bytes(Array(key.prefix(maxQuotedKeyLength).utf8))
    let advice: String
    switch Message.Properties.Property.allCases.first(where: { folded($0.rawValue) == folded(key) }) {
    case .expiration: advice = #"use ttl, which is in seconds; milliseconds need their unit, as in "500ms""#
    case .deliveryMode: advice = "use persistent, which is true or false"
    case let property?: advice = "use \(property.fieldName)"
    case nil where key == "properties": advice = "put each property beside the body"
    case nil where folded(key) == "routingkey": advice = "use routing_key"
    case nil: advice = "put it into headers"
    }
    return ParseError(
      reason: "\(quotedKey) is not a key of --jsonl; \(advice); to keep each record whole, use --lines",
      isAboutUnknownKey: true)
  }

  // MARK: Values

  private static func parseString(key: String, value: JSONValue) throws(ParseError) -> String {
    guard case .text(let text) = value else { throw invalidValueError(key: key, expected: "a string") }
    return text
  }

  private static func parseName(key: String, value: JSONValue) throws(ParseError) -> String {
    let name = try parseString(key: key, value: value)
    return try validatedName(name, describedAs: "its \(key.replacing("-", with: "_"))")
  }

  /// Returns a name unless it has control characters or is too long, which the options of `publish` refuse, too.
  fileprivate static func validatedName(
    _ name: String, describedAs subject: @autoclosure () -> String
  ) throws(ParseError) -> String {
    if let control = Publish.controlCharacterDescription(in: name) {
      throw ParseError(reason: "\(subject()) contains \(control); remove it")
    }
    guard name.utf8.count <= ShortString.maxLength else {
      throw ParseError(reason: "\(subject()) has \(name.utf8.count) bytes, \(ShortString.maxLength) at most")
    }
    return name
  }

  /// Returns the content of a string, the JSON text of a number or a Boolean, and otherwise an empty text.
  ///
  /// Numbers and Booleans are parsed from this text, because spreadsheets and forms export them as strings.
  private static func unquotedText(of value: JSONValue) -> String {
    switch value {
    case .text(let text): text
    // These values are never valid, and their JSON text can be six times as large as the record.
    case .array, .object: ""
    default: String(decoding: value.encodedBytes, as: UTF8.self)
    }
  }

  /// Parses an ISO 8601 time or a number of seconds or milliseconds since 1970, and returns whole seconds.
  private static func parseTimestamp(key: String, value: JSONValue) throws(ParseError) -> UInt64 {
    let text = unquotedText(of: value)
    let truncatedNumber = Double(text).flatMap { (0..<exactIntegerLimit).contains($0) ? UInt64($0) : nil }
    guard let time = truncatedNumber ?? UInt64(text) ?? WallClock.secondsSince1970(iso8601: text) else {
      throw invalidValueError(key: key, expected: "a time like 2026-11-30T09:05:00Z, or seconds since 1970")
    }
    return millisecondTimestamps.contains(time) ? time / 1000 : time
  }

  private static func parseDuration(key: String, value: JSONValue) throws(ParseError) -> Duration {
    guard let duration = Duration(argument: unquotedText(of: value)) else {
      throw invalidValueError(key: key, expected: "a duration: 500ms, 30s, 5m, 2h, 1d or seconds")
    }
    return duration
  }

  private static func invalidValueError(key: String, expected: String) -> ParseError {
    ParseError(reason: "\(key.replacing("-", with: "_")) must be \(expected)")
  }
}

extension JSONValue {
  /// Converts the value for a table of headers.
  ///
  /// RabbitMQ 3.10 to 4.3 decode every 64-bit integer field as signed (`rabbit_binary_parser:parse_table/1`), so a
  /// larger unsigned integer would become negative. Such an integer is sent as a double if that is exact.
  ///
  /// - Throws: A `ParseError` if an integer cannot be represented, or if the name of a nested header is invalid.
  func asFieldValue() throws(JSONRecord.ParseError) -> FieldValue {
    switch self {
    case .null: return .void
    case .boolean(let boolean): return .boolean(boolean)
    case .integer(let integer): return .int64(integer)
    case .unsigned(let integer):
      guard let number = Double(exactly: integer) else { throw Self.integerTooLargeError }
      return .double(number)
    case .oversizedInteger: throw Self.integerTooLargeError
    case .number(let number): return .double(number)
    case .text(let text): return .text(text)
    case .array(let elements):
      return .array(try elements.map { (value) throws(JSONRecord.ParseError) in try value.asFieldValue() })
    case .object(let object): return .table(try FieldTable(object))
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
  /// Creates a table from the members of a JSON object, sorted by name.
  init(_ object: [String: JSONValue]) throws(JSONRecord.ParseError) {
    self.init()
    for (name, value) in object.sorted(by: { $0.key < $1.key }) {
      let name = try JSONRecord.validatedName(name, describedAs: "the name of a header")
      entries.append(Entry(name: name, value: try value.asFieldValue()))
    }
  }
}
