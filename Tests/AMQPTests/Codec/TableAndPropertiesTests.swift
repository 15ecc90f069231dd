import CRabbitMQ
import SystemSupport
import TestSupport
import Testing

@testable import AMQP

/// Converts tables and properties to the C structures of rabbitmq-c and back.
@Suite(.units) struct TableAndPropertiesTests {
  @Test func `every field type survives conversion to C and back`() {
    let table: FieldTable = [
      "boolean": .boolean(true), "i8": .int8(-8), "u8": .uint8(8), "i16": .int16(-16), "u16": .uint16(16),
      "i32": .int32(-32), "u32": .uint32(32), "i64": .int64(.min), "u64": .uint64(.max),
      "float": .float(1.5), "double": .double(-2.25), "decimal": .decimal(scale: 2, value: 314),
      "text": .text("Käse 🧀"), "empty": .text(""), "octets": .octets([0xff, 0]), "bytes": .bytes([1, 2]),
      "array": .array([.text("a"), .int32(1), .array([]), .table(["k": .boolean(false)])]),
      "time": .timestamp(1_700_000_000), "table": .table(["inner": .table([:])]), "void": .void,
    ]
    var pool = MemoryPool()
    for _ in 0..<2 {
      let copy = FieldTable(pool.table(table))
      #expect(copy == table)
      pool.recycle()
    }
  }

  @Test func `every property survives conversion to C and back, and unset ones stay unset`() throws {
    var properties = Message.Properties()
    properties.contentType = "text/plain"
    properties.contentEncoding = "gzip"
    properties.headers = ["k": .text("v")]
    properties.deliveryMode = .persistent
    properties.priority = 9
    properties.correlationID = "c"
    properties.replyTo = "r"
    properties.expiration = "60000"
    properties.messageID = "m"
    properties.timestamp = 1_700_000_000
    properties.type = "t"
    properties.userID = "guest"
    properties.appID = "a"
    var pool = MemoryPool()
    let copy = Message.Properties(try pool.properties(properties))
    #expect(copy == properties)
    let none = Message.Properties(try pool.properties(.init()))
    #expect(none == Message.Properties())
    // `Property.allCases` includes every property.
    var walked = Message.Properties()
    for property in Message.Properties.Property.allCases { walked[property] = properties[property] }
    #expect(walked == properties)
    for property in Message.Properties.Property.allCases { walked[property] = nil }
    #expect(walked == Message.Properties())
  }

  @Test func `text that is no UTF-8 is passed on byte for byte`() throws {
    var pool = MemoryPool()
    let escapeCharacter = Array("\u{10ffe9}".utf8)
    let texts = [
      [0xe9, 1, 0xff], [0x61, 0xf0, 0x9f, 0x98], [UInt8](repeating: 0xfe, count: 255), escapeCharacter,
      escapeCharacter + [0xff],
    ]
    for bytes in texts + [Array("Käse 🧀".utf8)] {
      let text = pool.bytes(bytes).text
      var properties = Message.Properties()
      properties.correlationID = text
      properties.headers = [text: .boolean(true)]
      let sent = try pool.properties(properties)
      #expect(sent.correlation_id.array == bytes)
      #expect(sent.headers.entries[0].key.array == bytes)
      #expect(text.octets == bytes)
    }
    #expect(pool.bytes([0x63, 0xe9] as [UInt8]).text.sanitized == "c\u{fffd}")
  }

  @Test func `replaces, appends and removes values of a table`() {
    var table: FieldTable = ["a": .int32(1), "b": .int32(2)]
    table["a"] = .int32(3)
    table["c"] = .int32(4)
    table["b"] = nil
    #expect(table == ["a": .int32(3), "c": .int32(4)])
    #expect(table["b"] == nil)
  }
}
