/// One value of a field table.
///
/// Each type in RabbitMQ's grammar has its own case, so that a task can be republished exactly as it was received.
package indirect enum FieldValue: Equatable, Sendable {
  case boolean(Bool)
  case int8(Int8)
  case uint8(UInt8)
  case int16(Int16)
  case uint16(UInt16)
  case int32(Int32)
  case uint32(UInt32)
  case int64(Int64)
  case uint64(UInt64)
  case float(Float)
  case double(Double)
  /// `value` divided by ten to the power of `scale`; rabbitmq-c declares `value` as unsigned, but pika writes a sign.
  case decimal(scale: UInt8, value: Int32)
  /// A long string that is UTF-8.
  case text(String)
  /// A long string as raw bytes; decoding gives this case only for invalid UTF-8, but a sender may use it for any
  /// bytes.
  case octets([UInt8])
  /// A byte array, which AMQP distinguishes from a long string.
  case bytes([UInt8])
  case array([FieldValue])
  /// Seconds since 1970.
  case timestamp(UInt64)
  case table(FieldTable)
  case void

  /// The string of a `text` value, or nil for any other type.
  package var text: String? {
    guard case .text(let text) = self else { return nil }
    return text
  }

  /// The value of an integer of any size, or of a timestamp.
  package var integer: Int128? {
    switch self {
    case .int8(let value): Int128(value)
    case .uint8(let value): Int128(value)
    case .int16(let value): Int128(value)
    case .uint16(let value): Int128(value)
    case .int32(let value): Int128(value)
    case .uint32(let value): Int128(value)
    case .int64(let value): Int128(value)
    case .uint64(let value), .timestamp(let value): Int128(value)
    default: nil
    }
  }

  /// A Boolean, an integer, a floating-point number or a text as a user would type it, or nil for any other type.
  package var scalarText: String? {
    switch self {
    case .boolean(let value): "\(value)"
    case .float(let value): "\(value)"
    case .double(let value): value.largeIntegerText ?? "\(value)"
    case .text(let value): value
    default: integer.map { "\($0)" }
    }
  }
}

extension Double {
  /// The number in plain digits if its magnitude is at least 2^53 and below 10^21, or else nil.
  ///
  /// From 2^53 on, not every integer is a `Double`. JavaScript writes such numbers without an exponent up to 10^21.
  package var largeIntegerText: String? {
    magnitude >= 0x1p53 && magnitude < 1e21 ? Int128(exactly: self).map { "\($0)" } : nil
  }
}
