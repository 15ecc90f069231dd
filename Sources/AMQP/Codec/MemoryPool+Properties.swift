internal import CRabbitMQ

// Converts a message's properties from and to the structure of rabbitmq-c.

extension Message.Properties {
  init(_ source: amqp_basic_properties_t) { unsafe update(from: source) }

  /// Copies the properties that are set out of the library's memory.
  mutating func update(from source: amqp_basic_properties_t) {
    let flags = unsafe Int32(truncatingIfNeeded: source._flags)
    func has(_ flag: Int32) -> Bool { flags & flag != 0 }
    if has(AMQP_BASIC_CONTENT_TYPE_FLAG) { contentType = unsafe source.content_type.text }
    if has(AMQP_BASIC_CONTENT_ENCODING_FLAG) { contentEncoding = unsafe source.content_encoding.text }
    if has(AMQP_BASIC_HEADERS_FLAG) { headers = unsafe FieldTable(source.headers) }
    if has(AMQP_BASIC_DELIVERY_MODE_FLAG) {
      deliveryMode = unsafe DeliveryMode(rawValue: source.delivery_mode)
    }
    if has(AMQP_BASIC_PRIORITY_FLAG) { priority = unsafe source.priority }
    if has(AMQP_BASIC_CORRELATION_ID_FLAG) { correlationID = unsafe source.correlation_id.text }
    if has(AMQP_BASIC_REPLY_TO_FLAG) { replyTo = unsafe source.reply_to.text }
    if has(AMQP_BASIC_EXPIRATION_FLAG) { expiration = unsafe source.expiration.text }
    if has(AMQP_BASIC_MESSAGE_ID_FLAG) { messageID = unsafe source.message_id.text }
    if has(AMQP_BASIC_TIMESTAMP_FLAG) { timestamp = unsafe source.timestamp }
    if has(AMQP_BASIC_TYPE_FLAG) { type = unsafe source.type.text }
    if has(AMQP_BASIC_USER_ID_FLAG) { userID = unsafe source.user_id.text }
    if has(AMQP_BASIC_APP_ID_FLAG) { appID = unsafe source.app_id.text }
  }
}

extension MemoryPool {
  /// Converts properties to rabbitmq-c's structure, which is valid until the pool is recycled.
  ///
  /// - Throws: `tooLarge`, as `checkShortStringLengths()` does, if a text does not fit into an AMQP short string.
  mutating func properties(_ properties: Message.Properties) throws(AMQPError) -> amqp_basic_properties_t {
    var flags: Int32 = 0
    var maxTextLength = 0
    /// Sets `flag` if the property has a value, and passes the value on.
    func include<Value>(_ value: Value?, flag: Int32) -> Value? {
      if value != nil { flags |= flag }
      return value
    }
    func copyText(_ text: String?, flag: Int32) -> amqp_bytes_t {
      guard let text = include(text, flag: flag) else { return unsafe amqp_bytes_t() }
      let bytes = unsafe bytes(text)
      unsafe maxTextLength = max(maxTextLength, bytes.len)
      return unsafe bytes
    }
    var result = unsafe amqp_basic_properties_t()
    unsafe result.content_type = copyText(properties.contentType, flag: AMQP_BASIC_CONTENT_TYPE_FLAG)
    unsafe result.content_encoding = copyText(
      properties.contentEncoding, flag: AMQP_BASIC_CONTENT_ENCODING_FLAG)
    if let headers = include(properties.headers, flag: AMQP_BASIC_HEADERS_FLAG) {
      unsafe result.headers = table(headers)
    }
    unsafe result.delivery_mode =
      include(properties.deliveryMode, flag: AMQP_BASIC_DELIVERY_MODE_FLAG)?.rawValue ?? 0
    unsafe result.priority = include(properties.priority, flag: AMQP_BASIC_PRIORITY_FLAG) ?? 0
    unsafe result.correlation_id = copyText(properties.correlationID, flag: AMQP_BASIC_CORRELATION_ID_FLAG)
    unsafe result.reply_to = copyText(properties.replyTo, flag: AMQP_BASIC_REPLY_TO_FLAG)
    unsafe result.expiration = copyText(properties.expiration, flag: AMQP_BASIC_EXPIRATION_FLAG)
    unsafe result.message_id = copyText(properties.messageID, flag: AMQP_BASIC_MESSAGE_ID_FLAG)
    unsafe result.timestamp = include(properties.timestamp, flag: AMQP_BASIC_TIMESTAMP_FLAG) ?? 0
    unsafe result.type = copyText(properties.type, flag: AMQP_BASIC_TYPE_FLAG)
    unsafe result.user_id = copyText(properties.userID, flag: AMQP_BASIC_USER_ID_FLAG)
    unsafe result.app_id = copyText(properties.appID, flag: AMQP_BASIC_APP_ID_FLAG)
    unsafe result._flags = amqp_flags_t(flags)
    if maxTextLength > ShortString.maxLength { try properties.checkShortStringLengths() }
    return unsafe result
  }
}
