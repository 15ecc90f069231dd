internal import CRabbitMQ
internal import Glibc
internal import SystemSupport

/// Memory for the C structures of one call: everything taken from it lives until `recycle()`.
///
/// It is rabbitmq-c's own pool, so that a publish allocates nothing once the pool has warmed up.
@safe
struct MemoryPool: ~Copyable {
  private var pool = unsafe amqp_pool_t()

  init() {
    unsafe init_amqp_pool(&pool, 4096)
  }

  deinit {
    var last = unsafe pool
    unsafe empty_amqp_pool(&last)
  }

  mutating func recycle() {
    unsafe recycle_amqp_pool(&pool)
  }

  /// Uninitialized memory for `count` values of a C type.
  private mutating func allocate<Value>(count: Int, of type: Value.Type) -> UnsafeMutablePointer<Value> {
    guard count > 0, let memory = unsafe amqp_pool_alloc(&pool, count * MemoryLayout<Value>.stride) else {
      precondition(count == 0, "out of memory")
      return unsafe UnsafeMutablePointer(bitPattern: MemoryLayout<Value>.alignment).unsafelyUnwrapped
    }
    return unsafe memory.bindMemory(to: type, capacity: count)
  }

  /// Runs one of the library's decoders on these bytes; nil when they are malformed.
  mutating func decode<Value>(
    _ encoded: [UInt8], as type: Value.Type,
    _ decoder: (
      UnsafeMutablePointer<amqp_pool_t>, amqp_bytes_t, UnsafeMutablePointer<UnsafeMutableRawPointer?>
    ) -> Int32
  ) -> Value? {
    let bytes = unsafe bytes(encoded)
    var decoded: UnsafeMutableRawPointer?
    guard unsafe decoder(&pool, bytes, &decoded) >= 0 else { return nil }
    return unsafe decoded?.load(as: type)
  }

  mutating func bytes(_ bytes: some Collection<UInt8>) -> amqp_bytes_t {
    let copy = unsafe allocate(count: bytes.count, of: UInt8.self)
    _ = unsafe UnsafeMutableBufferPointer(start: copy, count: bytes.count).initialize(fromContentsOf: bytes)
    return unsafe amqp_bytes_t(len: bytes.count, bytes: copy)
  }

  mutating func bytes(_ text: String) -> amqp_bytes_t {
    let copy = unsafe bytes(text.utf8)
    return unsafe copy.mayContainEscapedOctets ? bytes(text.octets) : copy
  }

  /// Text for an AMQP short string.
  ///
  /// - Throws: `tooLarge`, which says `what` is too long.
  mutating func shortString(_ text: String, describedAs what: String = "the queue's name") throws(AMQPError)
    -> amqp_bytes_t
  {
    try AMQPError.checkShortString(text, describedAs: what)
    return unsafe bytes(text)
  }
}

extension amqp_bytes_t {
  private var buffer: UnsafeRawBufferPointer { unsafe UnsafeRawBufferPointer(start: bytes, count: len) }

  /// The bytes, copied out of the library's memory.
  var array: [UInt8] { unsafe [UInt8](buffer) }

  /// The bytes as text, copied.
  var text: String {
    // What is no UTF-8 is replaced. To validate it before takes a tenth of a worker's time.
    let text = unsafe String(decoding: buffer, as: UTF8.self)
    return unsafe isEqual(to: text) && !mayContainEscapedOctets ? text : String(octets: array)
  }

  func isEqual(to text: String) -> Bool {
    unsafe text.utf8.withContiguousStorageIfAvailable {
      unsafe $0.count == len && $0.baseAddress.map { unsafe memcmp($0, bytes, len) == 0 } ?? true
    } ?? false
  }

  /// Whether there may be characters that stand for bytes. (A search in a string would take a fifth of a publish's time.)
  fileprivate var mayContainEscapedOctets: Bool {
    unsafe len > 0 && memchr(bytes, Int32(String.escapeLeadByte), len) != nil
  }
}

// MARK: Tables

extension FieldTable {
  /// Tables and arrays nested more deeply than this become `void`: a damaged spool file can hold thousands of levels,
  /// which would exhaust the stack when they are copied, printed or encoded.
  static let maxDepth = 128

  /// Copies a table out of the library's memory.
  init(_ table: amqp_table_t, depth: Int = 0) {
    let entries = unsafe UnsafeBufferPointer(start: table.entries, count: Int(table.num_entries))
    self.init(
      entries: unsafe entries.map {
        unsafe Entry(name: $0.key.text, value: FieldValue($0.value, depth: depth + 1))
      }
    )
  }
}

extension FieldValue {
  /// Copies a value out of the library's memory; an unknown type becomes `void`.
  init(_ field: amqp_field_value_t, depth: Int) {
    let value = unsafe field.value
    switch amqp_field_value_kind_t(UInt32(unsafe field.kind)) {
    case AMQP_FIELD_KIND_BOOLEAN: self = unsafe .boolean(value.boolean != 0)
    case AMQP_FIELD_KIND_I8: self = unsafe .int8(value.i8)
    case AMQP_FIELD_KIND_U8: self = unsafe .uint8(value.u8)
    case AMQP_FIELD_KIND_I16: self = unsafe .int16(value.i16)
    case AMQP_FIELD_KIND_U16: self = unsafe .uint16(value.u16)
    case AMQP_FIELD_KIND_I32: self = unsafe .int32(value.i32)
    case AMQP_FIELD_KIND_U32: self = unsafe .uint32(value.u32)
    case AMQP_FIELD_KIND_I64: self = unsafe .int64(value.i64)
    case AMQP_FIELD_KIND_U64: self = unsafe .uint64(value.u64)
    case AMQP_FIELD_KIND_F32: self = unsafe .float(value.f32)
    case AMQP_FIELD_KIND_F64: self = unsafe .double(value.f64)
    case AMQP_FIELD_KIND_DECIMAL:
      self = unsafe .decimal(scale: value.decimal.decimals, value: value.decimal.value)
    case AMQP_FIELD_KIND_UTF8:
      let array = unsafe value.bytes.array
      self = String(validating: array, as: UTF8.self).map { .text($0) } ?? .octets(array)
    case AMQP_FIELD_KIND_BYTES: self = unsafe .bytes(value.bytes.array)
    case AMQP_FIELD_KIND_ARRAY where depth < FieldTable.maxDepth:
      let array = unsafe value.array
      let items = unsafe UnsafeBufferPointer(start: array.entries, count: Int(array.num_entries))
      self = unsafe .array(items.map { unsafe FieldValue($0, depth: depth + 1) })
    case AMQP_FIELD_KIND_TIMESTAMP: self = unsafe .timestamp(value.u64)
    case AMQP_FIELD_KIND_TABLE where depth < FieldTable.maxDepth:
      self = unsafe .table(FieldTable(value.table, depth: depth))
    default: self = .void
    }
  }
}

extension MemoryPool {
  /// The C form of a table; valid until the pool is recycled.
  mutating func table(_ table: FieldTable) -> amqp_table_t {
    let entries = unsafe allocate(count: table.entries.count, of: amqp_table_entry_t.self)
    for (index, entry) in table.entries.enumerated() {
      let cEntry = unsafe amqp_table_entry_t(key: bytes(entry.name), value: field(entry.value))
      unsafe (entries + index).initialize(to: cEntry)
    }
    return unsafe amqp_table_t(num_entries: Int32(table.entries.count), entries: entries)
  }

  private mutating func array(_ values: [FieldValue]) -> amqp_array_t {
    let entries = unsafe allocate(count: values.count, of: amqp_field_value_t.self)
    for (index, value) in values.enumerated() { unsafe (entries + index).initialize(to: field(value)) }
    return unsafe amqp_array_t(num_entries: Int32(values.count), entries: entries)
  }

  private mutating func field(_ value: FieldValue) -> amqp_field_value_t {
    var field = unsafe amqp_field_value_t()
    let kind: amqp_field_value_kind_t
    switch value {
    case .boolean(let it): unsafe (kind, field.value.boolean) = (AMQP_FIELD_KIND_BOOLEAN, it ? 1 : 0)
    case .int8(let it): unsafe (kind, field.value.i8) = (AMQP_FIELD_KIND_I8, it)
    case .uint8(let it): unsafe (kind, field.value.u8) = (AMQP_FIELD_KIND_U8, it)
    case .int16(let it): unsafe (kind, field.value.i16) = (AMQP_FIELD_KIND_I16, it)
    case .uint16(let it): unsafe (kind, field.value.u16) = (AMQP_FIELD_KIND_U16, it)
    case .int32(let it): unsafe (kind, field.value.i32) = (AMQP_FIELD_KIND_I32, it)
    case .uint32(let it): unsafe (kind, field.value.u32) = (AMQP_FIELD_KIND_U32, it)
    case .int64(let it): unsafe (kind, field.value.i64) = (AMQP_FIELD_KIND_I64, it)
    case .uint64(let it): unsafe (kind, field.value.u64) = (AMQP_FIELD_KIND_U64, it)
    case .float(let it): unsafe (kind, field.value.f32) = (AMQP_FIELD_KIND_F32, it)
    case .double(let it): unsafe (kind, field.value.f64) = (AMQP_FIELD_KIND_F64, it)
    case .decimal(let scale, let it):
      kind = AMQP_FIELD_KIND_DECIMAL
      unsafe field.value.decimal = amqp_decimal_t(decimals: scale, value: it)
    case .text(let it): unsafe (kind, field.value.bytes) = (AMQP_FIELD_KIND_UTF8, bytes(it))
    case .octets(let it): unsafe (kind, field.value.bytes) = (AMQP_FIELD_KIND_UTF8, bytes(it))
    case .bytes(let it): unsafe (kind, field.value.bytes) = (AMQP_FIELD_KIND_BYTES, bytes(it))
    case .array(let it): unsafe (kind, field.value.array) = (AMQP_FIELD_KIND_ARRAY, array(it))
    case .timestamp(let it): unsafe (kind, field.value.u64) = (AMQP_FIELD_KIND_TIMESTAMP, it)
    case .table(let it): unsafe (kind, field.value.table) = (AMQP_FIELD_KIND_TABLE, table(it))
    case .void: kind = AMQP_FIELD_KIND_VOID
    }
    unsafe field.kind = UInt8(kind.rawValue)
    return unsafe field
  }
}

// MARK: Properties

extension Message.Properties {
  init(_ c: amqp_basic_properties_t) { unsafe update(from: c) }

  /// Copies the properties that are set out of the library's memory.
  mutating func update(from c: amqp_basic_properties_t) {
    let flags = unsafe Int32(truncatingIfNeeded: c._flags)
    func has(_ flag: Int32) -> Bool { flags & flag != 0 }
    if has(AMQP_BASIC_CONTENT_TYPE_FLAG) { contentType = unsafe c.content_type.text }
    if has(AMQP_BASIC_CONTENT_ENCODING_FLAG) { contentEncoding = unsafe c.content_encoding.text }
    if has(AMQP_BASIC_HEADERS_FLAG) { headers = unsafe FieldTable(c.headers) }
    if has(AMQP_BASIC_DELIVERY_MODE_FLAG) { deliveryMode = unsafe DeliveryMode(rawValue: c.delivery_mode) }
    if has(AMQP_BASIC_PRIORITY_FLAG) { priority = unsafe c.priority }
    if has(AMQP_BASIC_CORRELATION_ID_FLAG) { correlationID = unsafe c.correlation_id.text }
    if has(AMQP_BASIC_REPLY_TO_FLAG) { replyTo = unsafe c.reply_to.text }
    if has(AMQP_BASIC_EXPIRATION_FLAG) { expiration = unsafe c.expiration.text }
    if has(AMQP_BASIC_MESSAGE_ID_FLAG) { messageID = unsafe c.message_id.text }
    if has(AMQP_BASIC_TIMESTAMP_FLAG) { timestamp = unsafe c.timestamp }
    if has(AMQP_BASIC_TYPE_FLAG) { type = unsafe c.type.text }
    if has(AMQP_BASIC_USER_ID_FLAG) { userID = unsafe c.user_id.text }
    if has(AMQP_BASIC_APP_ID_FLAG) { appID = unsafe c.app_id.text }
  }
}

extension MemoryPool {
  /// The C form of the properties; valid until the pool is recycled.
  ///
  /// - Throws: `tooLarge`, as `checkShortStringLengths()` does, for a text that is longer than AMQP's short strings.
  mutating func properties(_ properties: Message.Properties) throws(AMQPError) -> amqp_basic_properties_t {
    var (flags, longest) = (Int32(0), 0)
    func given<Value>(_ value: Value?, _ flag: Int32) -> Value? {
      if value != nil { flags |= flag }
      return value
    }
    func text(_ text: String?, _ flag: Int32) -> amqp_bytes_t {
      guard let text = given(text, flag) else { return unsafe amqp_bytes_t() }
      let bytes = unsafe bytes(text)
      unsafe longest = max(longest, bytes.len)
      return unsafe bytes
    }
    var c = unsafe amqp_basic_properties_t()
    unsafe c.content_type = text(properties.contentType, AMQP_BASIC_CONTENT_TYPE_FLAG)
    unsafe c.content_encoding = text(properties.contentEncoding, AMQP_BASIC_CONTENT_ENCODING_FLAG)
    if let headers = given(properties.headers, AMQP_BASIC_HEADERS_FLAG) { unsafe c.headers = table(headers) }
    unsafe c.delivery_mode = given(properties.deliveryMode, AMQP_BASIC_DELIVERY_MODE_FLAG)?.rawValue ?? 0
    unsafe c.priority = given(properties.priority, AMQP_BASIC_PRIORITY_FLAG) ?? 0
    unsafe c.correlation_id = text(properties.correlationID, AMQP_BASIC_CORRELATION_ID_FLAG)
    unsafe c.reply_to = text(properties.replyTo, AMQP_BASIC_REPLY_TO_FLAG)
    unsafe c.expiration = text(properties.expiration, AMQP_BASIC_EXPIRATION_FLAG)
    unsafe c.message_id = text(properties.messageID, AMQP_BASIC_MESSAGE_ID_FLAG)
    unsafe c.timestamp = given(properties.timestamp, AMQP_BASIC_TIMESTAMP_FLAG) ?? 0
    unsafe c.type = text(properties.type, AMQP_BASIC_TYPE_FLAG)
    unsafe c.user_id = text(properties.userID, AMQP_BASIC_USER_ID_FLAG)
    unsafe c.app_id = text(properties.appID, AMQP_BASIC_APP_ID_FLAG)
    unsafe c._flags = amqp_flags_t(flags)
    if longest > AMQPError.maxShortStringLength { try properties.checkShortStringLengths() }
    return unsafe c
  }
}
