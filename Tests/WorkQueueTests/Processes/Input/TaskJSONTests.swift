import AMQP
import Foundation
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TaskJSONTests {
  private func line(_ body: [UInt8], _ headers: FieldTable? = nil, format: TaskFormat = .jsonl) -> [UInt8] {
    var message = Message(body: body)
    message.properties.headers = headers
    let delivery = Delivery(
      tag: Delivery.Tag(session: 1, number: 1), isRedelivered: true, exchange: "e", routingKey: "k",
      message: message)
    let task = HeldTask(delivery, from: TaskQueue("q"), at: .now)
    task.beginAttempt(number: 17, attempt: 2, at: .now)
    var bytes: [UInt8] = []
    format.append(task, number: 17, to: &bytes)
    return bytes
  }

  @Test func `writes a task as a single line of JSON`() {
    let text = String(decoding: line(Array("a\"\\\n\r\t\u{1}\u{1f}é/".utf8), ["n": .int8(-1)]), as: UTF8.self)
    #expect(
      text == #"{"task":17,"body":"a\"\\\n\r\t\u0001\u001fé/","attempt":2,"redelivered":true,"queue":"q","#
        + #""exchange":"e","routing_key":"k","persistent":false,"headers":{"n":-1}}"# + "\n")
  }

  @Test func `writes headers of many types, and only the first of two with the same name`() throws {
    let headers = FieldTable(entries: [
      .init(name: "a", value: .array([.boolean(true), .void, .double(2.5), .float(3), .double(.nan)])),
      .init(name: "d", value: .decimal(scale: 2, value: 314)), .init(name: "d", value: .int8(1)),
      .init(name: "b", value: .bytes([0xff])), .init(name: "t", value: .table(["u": .uint64(.max)])),
      .init(name: "o", value: .octets([0xfe])), .init(name: "s", value: .timestamp(7)),
    ])
    let text = String(decoding: line([], headers), as: UTF8.self)
    #expect(
      text.contains(
        #""headers":{"a":[true,null,2.5,3,"nan"],"b":"/w==","d":"3.14","o":"/g==","s":7,"t":{"u":18446744073709551615}}"#
      ), "\(text)")
  }

  @Test func `writes valid JSON from which a random body can be read back`() throws {
    var random = SeededRandom(seed: 32)
    for _ in Fuzz.cases(500) {
      let body = random.nonsense(["\"", "\\", "\n", "\u{0}", "é", "\u{7f}", "\u{2028}", "x"], upTo: 20)
      let bytes = line(body)
      #expect(bytes.count { $0 == 0x0a } == 1)
      let object = try #require(try JSONSerialization.jsonObject(with: Data(bytes)) as? [String: Any])
      let found =
        (object["body"] as? String).map { Array($0.utf8) }
        ?? (object["body_base64"] as? String).flatMap { Data(base64Encoded: $0) }.map { Array($0) }
      if found != body { Issue.record("\(body)") }
    }
  }

  @Test func `writes the body and a delimiter, and refuses a body that contains the delimiter`() {
    #expect(line([0x61, 0], format: .lines) == [0x61, 0, 0x0a])
    #expect(line([0x61, 0x0a], format: .null) == [0x61, 0x0a, 0])
    #expect(TaskFormat.lines.validationError(for: [0x61, 0]) == nil)
    #expect(TaskFormat.lines.validationError(for: [0x0a, 0x61])?.description.contains("newline") == true)
    #expect(TaskFormat.null.validationError(for: [0, 0])?.description.contains("NUL byte") == true)
    #expect(TaskFormat.jsonl.validationError(for: [0, 0x0a, 0]) == nil)
  }

  @Test func `a body that ends with the delimiter gets no second one`() {
    for (format, delimiter) in [(TaskFormat.lines, 0x0a), (.null, 0)] as [(TaskFormat, UInt8)] {
      #expect(line([0x61, delimiter], format: format) == [0x61, delimiter])
      #expect(line([delimiter], format: format) == [delimiter])
      #expect(format.validationError(for: [0x61, delimiter]) == nil)
      #expect(format.validationError(for: [0x61, delimiter, delimiter]) != nil)
    }
  }
}
