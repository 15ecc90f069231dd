internal import CRabbitMQ
internal import SystemSupport

extension Message.Properties {
  /// The properties with AMQP's names and in AMQP's order, for code that lists, prints or stores them.
  ///
  /// `MemoryPool.properties(_:)` does not iterate over these cases, because it runs for each publish, and iterating
  /// takes 50 % more CPU time.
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

    /// The property's name with underscores in place of hyphens.
    package var fieldName: String { String(rawValue.map { $0 == "-" ? "_" : $0 }) }

    /// Whether the property's value is a string.
    package var isText: Bool { ![.headers, .deliveryMode, .priority, .timestamp].contains(self) }
  }

  /// A property's value, in the type that AMQP defines for it; setting a value of another type removes the property.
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
      case .headers: headers = if case .table(let value) = newValue { value } else { nil }
      case .deliveryMode:
        deliveryMode = if case .uint8(let value) = newValue { DeliveryMode(rawValue: value) } else { nil }
      case .priority: priority = if case .uint8(let value) = newValue { value } else { nil }
      case .timestamp: timestamp = if case .timestamp(let value) = newValue { value } else { nil }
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
  /// The number of bytes in a header frame that are left for the headers that the broker adds.
  ///
  /// In a small frame, only a quarter of the frame is left.
  private static let maxHeadroom: Int = 8192
  /// The largest encoding of the properties whose size `headerFrameSize()` can measure.
  private static let maxMeasuredSize: Int = 1 << 24

  /// Checks that all string properties and the names of all headers fit into AMQP short strings.
  ///
  /// - Throws: `tooLarge`, which says what is too long.
  package func checkShortStringLengths() throws(AMQPError) {
    for property in Property.allCases {
      try AMQPError.checkShortString(self[property]?.text, describedAs: "the \(property.rawValue)")
    }
    if let headers { try FieldValue.table(headers).checkShortStringLengths() }
  }

  /// Checks that the properties leave space in their frame for headers that the broker adds.
  ///
  /// The broker adds `x-death` to a task that it dead-letters, and no consumer could read the task if its frame became
  /// too large (`PublishPropertyTests`, on RabbitMQ 3.10, 4.0 and 4.3).
  ///
  /// - Throws: `tooLarge`, which gives the size and the limit.
  package func checkHeadroom(frameMax: Int = Connection.defaultFrameMax) throws(AMQPError) {
    // The other properties fit into the smallest frame.
    guard headers != nil else { return }
    let maxSize = frameMax - min(Self.maxHeadroom, frameMax / 4)
    let size = try headerFrameSize()
    guard size > maxSize else { return }
    throw AMQPError(
      .tooLarge, operation: AMQPError.publishOperation,
      detail: "the headers have \(size) bytes, but the maximum is \(maxSize): a frame has \(frameMax) bytes, "
        + "and the broker needs \(frameMax - maxSize) of them for headers that it adds")
  }

  /// Returns the size in bytes of the header frame that carries these properties.
  func headerFrameSize() throws(AMQPError) -> Int {
    var pool = MemoryPool()
    var writer = FrameWriter()
    var properties = unsafe try pool.properties(self)
    let encodedSize = unsafe try writer.encode(
      operation: AMQPError.publishOperation, maxSize: Self.maxMeasuredSize
    ) {
      unsafe amqp_encode_properties(UInt16(AMQP_BASIC_CLASS), &properties, $0)
    }
    return FrameLayout.overhead + FrameLayout.contentHeaderPrefixSize + encodedSize
  }
}

extension FieldValue {
  /// Checks that the names in this value's tables, at any depth, fit into AMQP short strings.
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
  /// Throws `tooLarge`, with `description` as the name of the text, if the text does not fit into a short string.
  static func checkShortString(
    _ text: String?, describedAs description: @autoclosure () -> String
  ) throws(AMQPError) {
    guard let text, text.utf8.count > ShortString.maxLength else { return }
    // An escaped byte takes four bytes of UTF-8 in the string, but only one byte on the wire.
    let count = text.octets.count
    guard count > ShortString.maxLength else { return }
    throw AMQPError(
      .tooLarge, operation: "send",
      detail: "\(description()) has \(count) bytes, \(ShortString.maxLength) at most")
  }
}
