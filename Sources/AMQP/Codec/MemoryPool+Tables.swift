internal import CRabbitMQ

// Converts field tables from and to the structures of rabbitmq-c.

extension FieldTable {
  /// Tables and arrays that are nested more deeply than this are decoded as `void`.
  ///
  /// A damaged spool file can hold thousands of levels, which would exhaust the stack when they are copied, printed or
  /// encoded.
  static let maxDepth: Int = 128

  /// Copies a table out of the library's memory.
  init(_ table: amqp_table_t, depth: Int = 0) {
    let entries = unsafe UnsafeBufferPointer(start: table.entries, count: Int(table.num_entries))
    self.init(
      entries: unsafe entries.map {
        unsafe Entry(name: $0.key.text, value: FieldValue($0.value, depth: depth + 1))
      })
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
      self = unsafe .decimal(scale: value.decimal.decimals, value: Int32(bitPattern: value.decimal.value))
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
  /// Converts a table to rabbitmq-c's structure, which is valid until the pool is recycled.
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
    case .boolean(let content):
      kind = AMQP_FIELD_KIND_BOOLEAN
      unsafe field.value.boolean = content ? 1 : 0
    case .int8(let content):
      kind = AMQP_FIELD_KIND_I8
      unsafe field.value.i8 = content
    case .uint8(let content):
      kind = AMQP_FIELD_KIND_U8
      unsafe field.value.u8 = content
    case .int16(let content):
      kind = AMQP_FIELD_KIND_I16
      unsafe field.value.i16 = content
    case .uint16(let content):
      kind = AMQP_FIELD_KIND_U16
      unsafe field.value.u16 = content
    case .int32(let content):
      kind = AMQP_FIELD_KIND_I32
      unsafe field.value.i32 = content
    case .uint32(let content):
      kind = AMQP_FIELD_KIND_U32
      unsafe field.value.u32 = content
    case .int64(let content):
      kind = AMQP_FIELD_KIND_I64
      unsafe field.value.i64 = content
    case .uint64(let content):
      kind = AMQP_FIELD_KIND_U64
      unsafe field.value.u64 = content
    case .float(let content):
      kind = AMQP_FIELD_KIND_F32
      unsafe field.value.f32 = content
    case .double(let content):
      kind = AMQP_FIELD_KIND_F64
      unsafe field.value.f64 = content
    case .decimal(let scale, let content):
      kind = AMQP_FIELD_KIND_DECIMAL
      unsafe field.value.decimal = amqp_decimal_t(decimals: scale, value: UInt32(bitPattern: content))
    case .text(let content):
      kind = AMQP_FIELD_KIND_UTF8
      unsafe field.value.bytes = bytes(content)
    case .octets(let content):
      kind = AMQP_FIELD_KIND_UTF8
      unsafe field.value.bytes = bytes(content)
    case .bytes(let content):
      kind = AMQP_FIELD_KIND_BYTES
      unsafe field.value.bytes = bytes(content)
    case .array(let content):
      kind = AMQP_FIELD_KIND_ARRAY
      unsafe field.value.array = array(content)
    case .timestamp(let content):
      kind = AMQP_FIELD_KIND_TIMESTAMP
      unsafe field.value.u64 = content
    case .table(let content):
      kind = AMQP_FIELD_KIND_TABLE
      unsafe field.value.table = table(content)
    case .void: kind = AMQP_FIELD_KIND_VOID
    }
    unsafe field.kind = UInt8(kind.rawValue)
    return unsafe field
  }
}
