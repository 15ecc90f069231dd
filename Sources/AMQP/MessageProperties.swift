internal import CRabbitMQ
internal import SystemSupport

extension Message.Properties {
  /// The properties as AMQP spells them, in its order, for code that lists, prints or stores them.
  ///
  /// Frames are encoded and checked property by property (`MemoryPool.properties`), because each publish does it: iterating
  /// takes half as much CPU time again.
  package enum Property: String, CaseIterable, Sendable {
    case contentType = "content-type"
    case contentEncoding = "content-encoding"
    case headers
    case deliveryMode = "delivery-mode"
    case priority
    case correlationID = "correlation-id"
    case replyTo = "reply-to"
    case expiration
    case messageID = "message-id"
    case timestamp
    case type
    case userID = "user-id"
    case appID = "app-id"

    /// The name with underscores.
    package var fieldName: String { String(rawValue.map { $0 == "-" ? "_" : $0 }) }

    /// Whether its value is a text.
    package var isText: Bool { ![.headers, .deliveryMode, .priority, .timestamp].contains(self) }
  }

  /// A property's value as AMQP's type for it; a value of another type removes it.
  package subscript(property: Property) -> FieldValue? {
    get {
      switch property {
      case .headers: headers.map { .table($0) }
      case .deliveryMode: deliveryMode.map { .uint8($0.rawValue) }
      case .priority: priority.map { .uint8($0) }
      case .timestamp: timestamp.map { .timestamp($0) }
      case .contentType: contentType.map { .text($0) }
      case .contentEncoding: contentEncoding.map { .text($0) }
      case .correlationID: correlationID.map { .text($0) }
      case .replyTo: replyTo.map { .text($0) }
      case .expiration: expiration.map { .text($0) }
      case .messageID: messageID.map { .text($0) }
      case .type: type.map { .text($0) }
      case .userID: userID.map { .text($0) }
      case .appID: appID.map { .text($0) }
      }
    }
    set {
      switch property {
      case .headers: headers = if case .table(let it) = newValue { it } else { nil }
      case .deliveryMode:
        deliveryMode = if case .uint8(let it) = newValue { DeliveryMode(rawValue: it) } else { nil }
      case .priority: priority = if case .uint8(let it) = newValue { it } else { nil }
      case .timestamp: timestamp = if case .timestamp(let it) = newValue { it } else { nil }
      case .contentType: contentType = newValue?.text
      case .contentEncoding: contentEncoding = newValue?.text
      case .correlationID: correlationID = newValue?.text
      case .replyTo: replyTo = newValue?.text
      case .expiration: expiration = newValue?.text
      case .messageID: messageID = newValue?.text
      case .type: type = newValue?.text
      case .userID: userID = newValue?.text
      case .appID: appID = newValue?.text
      }
    }
  }
}

// MARK: Checks

extension Message.Properties {
  /// - Throws: `tooLarge`, which names the property or the header whose text or name is too long.
  package func checkShortStringLengths() throws(AMQPError) {
    for property in Property.allCases {
      try AMQPError.checkShortString(self[property]?.text, describedAs: "the \(property.rawValue)")
    }
    if let headers { try FieldValue.table(headers).checkShortStringLengths() }
  }

  /// Checks that the properties leave space in their frame for headers that the broker adds.
  ///
  /// It adds `x-death` to a task that it dead-letters, and no consumer could read a frame that becomes too large by
  /// this.
  ///
  /// - Throws: `tooLarge` with both sizes.
  package func checkHeadroom(frameMax: Int = Connection.defaultFrameMax) throws(AMQPError) {
    guard headers != nil else { return }  // The other properties fit into the smallest frame.
    let most = frameMax - min(8192, frameMax / 4)
    let size = try headerFrameSize()
    guard size > most else { return }
    throw AMQPError(
      .tooLarge, operation: AMQPError.publishOperation,
      detail: "the headers have \(size) bytes, but the maximum is \(most): a frame has \(frameMax) bytes, "
        + "and the broker needs \(frameMax - most) of them for headers that it adds")
  }

  /// The size of the header frame that carries these properties, in bytes.
  func headerFrameSize() throws(AMQPError) -> Int {
    var pool = MemoryPool()
    var writer = FrameWriter()
    var properties = unsafe try pool.properties(self)
    // 8 bytes for the frame's type, channel, size and end, and 12 for the class, its weight and the body's size.
    return unsafe try 20
      + writer.encode(operation: AMQPError.publishOperation, maxSize: 1 << 24) {
        unsafe amqp_encode_properties(UInt16(AMQP_BASIC_CLASS), &properties, $0)
      }
  }
}

extension FieldValue {
  /// Refuses names that are too long, also in nested tables.
  fileprivate func checkShortStringLengths() throws(AMQPError) {
    switch self {
    case .table(let table):
      for entry in table.entries {
        try AMQPError.checkShortString(entry.name, describedAs: "the name of a header")
        try entry.value.checkShortStringLengths()
      }
    case .array(let values):
      for value in values { try value.checkShortStringLengths() }
    default: break
    }
  }
}

extension AMQPError {
  /// AMQP's short strings have one byte for their length; for longer text the library would send a malformed frame.
  static let maxShortStringLength = 255

  static func checkShortString(_ text: String?, describedAs what: @autoclosure () -> String) throws(AMQPError)
  {
    guard let text, text.utf8.count > maxShortStringLength, case let count = text.octets.count,
      count > maxShortStringLength
    else { return }
    throw AMQPError(
      .tooLarge, operation: "send", detail: "\(what()) has \(count) bytes, \(maxShortStringLength) at most")
  }
}
